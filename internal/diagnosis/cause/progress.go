package cause

import (
	"context"

	"github.com/shoalnet/shoal/spec"
)

type listenerKey struct{}

// Listen returns a context whose work reports its progress to hear. It serves the exported interfaces of runtime,
// whose callbacks take only a text.
func Listen(ctx context.Context, hear func(spec.Cause)) context.Context {
	return context.WithValue(ctx, listenerKey{}, hear)
}

// Listener returns the function that [Listen] was given, or else one that passes each cause's text to progress.
func Listener(ctx context.Context, progress func(string)) func(spec.Cause) {
	if hear, ok := ctx.Value(listenerKey{}).(func(spec.Cause)); ok {
		return hear
	}
	return func(c spec.Cause) { progress(Text(c)) }
}
