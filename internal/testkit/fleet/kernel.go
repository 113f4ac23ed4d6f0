package fleet

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/viptest"
)

// wires is an overlay.Dataplane that keeps what it is given. The checks of overlaytest.Fake would
// cost more than the agent that is to be measured.
type wires struct {
	balancers *balancers

	mu    sync.Mutex
	have  overlay.State
	shown bool // Observe has returned have, so it must not change
}

// Observe implements overlay.Dataplane.
func (w *wires) Observe(context.Context, overlay.State) (overlay.State, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.have.UnderlayMTU, w.shown = 1500, true
	return w.have, nil
}

// Apply implements overlay.Dataplane.
func (w *wires) Apply(_ context.Context, rop reconcile.Op) error {
	op, ok := rop.(overlay.Op)
	if !ok {
		return fmt.Errorf("%s is no operation of the overlay", rop)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.own()
	if o, ok := op.Target.(overlay.WireGuard); ok {
		key := &w.have.PublicKeys[o.Generation%spec.MaxEncryptionKeys]
		if op.Verb == overlay.Delete {
			*key = spec.PeerKey{}
		} else if key.Generation != o.Generation {
			*key = spec.PeerKey{Generation: o.Generation, Port: o.Port, Public: sha256.Sum256([]byte(spec.NewID()))}
		}
	}
	ns, isNamespace := op.Target.(overlay.Namespace)
	if op.Verb == overlay.Delete {
		if w.have.Remove(op.Target.Key()); isNamespace {
			w.balancers.RemoveNamespace(ns.Netns)
		}
	} else if w.have.Add(op.Target); isNamespace {
		w.balancers.AddNamespace(ns.Netns)
	}
	return nil
}

// sandbox adds or removes a task's namespace.
func (w *wires) sandbox(s overlay.Sandbox, there bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.own(); there {
		w.have.Add(s)
	} else {
		w.have.Remove(s.Key())
	}
}

// TaskAddrs returns the addresses that the node's kernel has in the namespace of each task, by the task's ID.
func (n *Node) TaskAddrs() map[string][]netip.Addr {
	have, _ := n.wires.Observe(context.Background(), overlay.State{})
	tasks, addrs := map[string]string{}, map[string][]netip.Addr{}
	objects := have.Objects()
	for _, o := range objects {
		if s, ok := o.(overlay.Sandbox); ok {
			tasks[s.Netns] = s.Task
		}
	}
	for _, o := range objects {
		if a, ok := o.(overlay.Addr); ok && tasks[a.Netns] != "" {
			addrs[tasks[a.Netns]] = append(addrs[tasks[a.Netns]], a.Prefix.Addr())
		}
	}
	return addrs
}

// own makes have changeable.
func (w *wires) own() {
	if w.shown {
		w.have, w.shown = w.have.Clone(), false
	}
}

// balancers is a vip.Dataplane that can be looked at while its agent runs.
type balancers struct {
	viptest.Fake

	mu         sync.Mutex
	want, have vip.State
	read       bool // have is up to date for want
	changed    time.Time
}

// Observe implements vip.Dataplane. Like the real ones, it reads again only after a change.
func (b *balancers) Observe(ctx context.Context, want vip.State) (_ vip.State, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(want.Networks); !b.read || n == 0 || len(b.want.Networks) != n || &b.want.Networks[0] != &want.Networks[0] {
		b.have, err = b.Fake.Observe(ctx, want)
		b.want, b.read = want, err == nil
	}
	return b.have, err
}

// Apply implements vip.Dataplane.
func (b *balancers) Apply(ctx context.Context, op reconcile.Op) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read, b.changed = false, time.Now()
	return b.Fake.Apply(ctx, op)
}

// Backends returns where the node's kernel sends new connections to each virtual IP, and when any
// of that changed last.
func (n *Node) Backends(ctx context.Context) (map[netip.Addr][]netip.Addr, time.Time, error) {
	b := n.balancers
	b.mu.Lock()
	defer b.mu.Unlock()
	have, err := b.Fake.Observe(ctx, b.want)
	out := map[netip.Addr][]netip.Addr{}
	for _, network := range have.Networks {
		for _, s := range network.Servers {
			out[s.VIP] = s.Takes()
		}
	}
	return out, b.changed, err
}
