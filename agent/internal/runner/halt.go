package runner

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// haltDrain bounds how long it waits for the other nodes to let go of them. It is shorter
// than DrainTimeout: the others may be going down as well, and answer no more.
const haltDrain = 10 * time.Second

// Halt takes the tasks out of every balancer and ends their programs. Nobody is told of
// these ends now; the next agent finds that they were the machine's.
func (m *Tasks) Halt(ctx context.Context) {
	m.freeze()
	var named, served bool
	m.mu.Lock()
	runners := make([]*runner, 0, len(m.runners))
	for _, r := range m.runners {
		runners = append(runners, r)
		if r.endpoint == nil {
			continue
		}
		named = true
		served = served || r.serves()
		r.lingers = *r.endpoint != spec.EndpointDraining
		draining := spec.EndpointDraining
		r.endpoint = &draining
	}
	m.mu.Unlock()
	if named {
		m.node.Publish()
		dctx, cancel := context.WithTimeout(ctx, haltDrain)
		err := m.node.Settled(dctx)
		cancel()
		switch {
		case err != nil:
			m.log.Warn("stopping tasks before every node confirmed draining them", "error", err)
		case served:
			sleep.For(ctx, inFlight+m.cfg.lastArrivals())
		}
	}
	var wg sync.WaitGroup
	for _, r := range runners {
		wg.Go(func() {
			signal, grace := r.stopWith()
			if err := m.rt.Halt(ctx, r.id, signal, grace); err != nil && !errors.Is(err, runtime.ErrNotFound) {
				m.log.Warn("can't stop a task before the shutdown", "task", r.name(), "error", err)
			}
		})
	}
	wg.Wait()
}
