package attached

import (
	"context"
	"sync"
)

// pending has the containers whose creation is on its way into the log. A runtime that has killed its plugin asks for the
// container next, to remove it, and must not miss it. The zero value is ready.
type pending struct {
	mu    sync.Mutex
	calls map[pendingKey]chan struct{}
}

type pendingKey struct{ node, container string }

// begin notes a creation. The caller must call end.
func (p *pending) begin(key pendingKey) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.calls == nil {
		p.calls = map[pendingKey]chan struct{}{}
	}
	done := make(chan struct{})
	p.calls[key] = done
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(done)
		if p.calls[key] == done {
			delete(p.calls, key)
		}
	}
}

// await waits for the end of a container's last creation.
func (p *pending) await(ctx context.Context, key pendingKey) error {
	p.mu.Lock()
	done := p.calls[key]
	p.mu.Unlock()
	if done == nil {
		return nil
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
