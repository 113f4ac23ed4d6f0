package onnode

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/multicast"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// task has joined the same groups on both of its interfaces.
type task struct {
	multicast.Kernel
	mu     sync.Mutex
	groups []netip.Addr
	reads  int
}

func (k *task) Joined(string) (map[string][]netip.Addr, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reads++
	return map[string][]netip.Addr{"eth0": slices.Clone(k.groups), "eth1": slices.Clone(k.groups)}, nil
}

func (k *task) join(groups ...netip.Addr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.groups = append(k.groups, groups...)
}

func watcher(k *task, options map[string]string, changed func()) *Watcher {
	a := &assignment.Assignment{}
	a.Networks = []spec.Network{{ID: "plain"}, {ID: "n", Options: options}}
	return New(Config{Kernel: k, Changed: changed, Assignment: func() *assignment.Assignment { return a },
		Sandboxes: func() ([]spec.Sandbox, bool) {
			return []spec.Sandbox{{Task: "t", Name: "web.1", Attachments: []spec.Attachment{{Network: "plain"}, {Network: "n"}}}}, true
		}})
}

func annotated(w *Watcher) (plain, carrying []netip.Addr) {
	got := w.Annotate([]spec.Endpoint{{Task: "t", Network: "plain"}, {Task: "t", Network: "n"}})
	return got[0].Groups, got[1].Groups
}

func TestFollowsJoins(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		first := netip.MustParseAddr("239.0.0.1")
		k, changed := &task{groups: []netip.Addr{first, netip.MustParseAddr("224.0.0.1")}}, make(chan struct{}, 10)
		w := watcher(k, map[string]string{spec.OptMulticast: ""}, func() { changed <- struct{}{} })
		if plain, got := annotated(w); plain != nil || !slices.Equal(got, []netip.Addr{first}) {
			t.Fatalf("a new agent announces %v and %v", plain, got)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go w.Run(ctx)
		time.Sleep(time.Second + period/2)
		var more []netip.Addr
		for g := first.Next(); len(more) < spec.MaxGroups; g = g.Next() {
			more = append(more, g)
		}
		k.join(more...)
		time.Sleep(period)
		if _, got := annotated(w); len(changed) != 1 || len(got) != spec.MaxGroups || got[0] != first {
			t.Errorf("%d changes, and %d groups", len(changed), len(got))
		}
		checks := doctor.Run(ctx, &doctor.Node{}, w.Check).GetChecks()
		if len(checks) != 1 || !strings.Contains(checks[0].String(), "web.1") {
			t.Errorf("doctor says %v", checks)
		}
	})
}

func TestRestsWithoutMulticast(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := &task{}
		w := watcher(k, nil, nil)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		annotated(w)
		if w.Run(ctx); k.reads != 0 {
			t.Errorf("%d reads", k.reads)
		}
	})
}
