package rpc

import (
	"context"
	"sync/atomic"
)

type effectsKey struct{}

// WithEffects returns a context that remembers whether one of its calls has changed something.
func WithEffects(ctx context.Context) context.Context {
	if ctx.Value(effectsKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, effectsKey{}, new(atomic.Bool))
}

// NoteEffect notes that a call has changed something. It does nothing without [WithEffects].
func NoteEffect(ctx context.Context) {
	if changed, ok := ctx.Value(effectsKey{}).(*atomic.Bool); ok {
		changed.Store(true)
	}
}

// HadEffect reports whether [NoteEffect] was called for a context.
func HadEffect(ctx context.Context) bool {
	changed, ok := ctx.Value(effectsKey{}).(*atomic.Bool)
	return ok && changed.Load()
}
