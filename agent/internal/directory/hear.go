package directory

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// Views composes a node's Views and applies them. See dataplane.Dataplane.
type Views interface {
	Wake()
	Applied(context.Context) error
}

// hearWait bounds Hear. It is longer than a partner takes to be found dead.
const hearWait = 5 * time.Second

// Hear waits until the View has the endpoints of networks that are new on this node. In a large
// cluster other nodes send them only now, and a task that started sooner would miss live services.
// withheld reports whether an endpoint on one of the networks waits for the managers' verdict.
func (d *Directory) Hear(ctx context.Context, networks []string, views Views, withheld func([]string) bool) {
	if !d.cfg.Assignment().IsLarge() {
		return
	}
	d.TellGossip() // assign may not have come so far
	d.mu.Lock()
	networks = slices.DeleteFunc(networks, func(id string) bool { return d.heard[id] })
	d.mu.Unlock()
	if len(networks) == 0 {
		return
	}
	wait, cancel := context.WithTimeout(ctx, hearWait)
	defer cancel()
	missing := d.g.Load().Heard(wait, networks)
	err := views.Applied(wait)
	for pause := time.Millisecond; err == nil && withheld(networks) && sleep.For(wait, pause); {
		pause = min(2*pause, 100*time.Millisecond)
	}
	views.Wake() // a verdict may have come just now
	if ctx.Err() != nil {
		return
	}
	if len(missing) > 0 {
		d.cfg.Log.Warn("using a network before all of its nodes have sent their endpoints", "missing", spec.Few(missing))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.heard == nil {
		d.heard = map[string]bool{}
	}
	for _, id := range networks {
		d.heard[id] = true
	}
}
