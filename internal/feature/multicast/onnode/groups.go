// Package onnode follows the multicast groups that this node's tasks join, and adds them to their endpoints.
package onnode

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/multicast"
	"github.com/shoalnet/shoal/spec"
)

// The kernel sends no notice of a join. So the tasks are read after each period, or less often if that would take
// more than a share of the time.
const (
	period    = 100 * time.Millisecond
	costShare = 50
)

// Config is what a Watcher needs.
type Config struct {
	Kernel     multicast.Kernel // nil: no task has groups
	Assignment func() *assignment.Assignment
	Sandboxes  func() (_ []spec.Sandbox, whole bool)
	Changed    func() // the endpoints are to be published again
}

// Watcher knows the groups of this node's tasks.
type Watcher struct {
	cfg  Config
	wake chan struct{}

	mu     sync.Mutex
	joined map[link]joined
}

// link is a task's interface on a network with multicast.
type link struct{ task, network string }

type joined struct {
	name   string       // of the task
	groups []netip.Addr // sorted; it may have more than count
}

// New returns a Watcher that doesn't run yet.
func New(cfg Config) *Watcher {
	return &Watcher{cfg: cfg, wake: make(chan struct{}, 1), joined: map[link]joined{}}
}

// Annotate gives endpoints their groups. It reads those of new tasks at once, so that a new agent withdraws none.
func (w *Watcher) Annotate(endpoints []spec.Endpoint) []spec.Endpoint {
	networks := w.networks()
	if len(networks) == 0 {
		return endpoints
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.read(networks, false)
	wake.Up(w.wake)
	for i, e := range endpoints {
		groups := w.joined[link{e.Task, e.Network}].groups
		endpoints[i].Groups = groups[:min(len(groups), spec.MaxGroups)]
	}
	return endpoints
}

// Run reads the tasks until ctx ends. It rests while none is on a network with multicast.
func (w *Watcher) Run(ctx context.Context) {
	for {
		began, networks := time.Now(), w.networks()
		w.mu.Lock()
		changed, idle := w.read(networks, true), len(w.joined) == 0
		w.mu.Unlock()
		// A stall of the machine must not count as the cost of reading.
		pause := min(max(period, costShare*time.Since(began)), 2*time.Second)
		if changed {
			w.cfg.Changed()
		}
		if idle {
			select {
			case <-w.wake:
			case <-ctx.Done():
				return
			}
		} else if !sleep.For(ctx, pause) {
			return
		}
	}
}

// networks returns the IDs of this node's networks with multicast.
func (w *Watcher) networks() (ids []string) {
	if a := w.cfg.Assignment(); a != nil && w.cfg.Kernel != nil {
		for _, n := range a.Networks {
			if n.MulticastRate() > 0 {
				ids = append(ids, n.ID)
			}
		}
	}
	return ids
}

// read updates w.joined: all links, or only the new ones. It reports whether a link's groups have changed.
func (w *Watcher) read(networks []string, all bool) (changed bool) {
	sandboxes, _ := w.cfg.Sandboxes()
	next := make(map[link]joined, len(w.joined))
	for _, b := range sandboxes {
		ofTask := sync.OnceValues(func() (map[string][]netip.Addr, error) { return w.cfg.Kernel.Joined(b.Netns) })
		for i, a := range b.Attachments {
			if !slices.Contains(networks, a.Network) {
				continue
			}
			at := link{b.Task, a.Network}
			was, known := w.joined[at]
			if next[at] = was; known && !all {
				continue
			}
			byInterface, err := ofTask()
			if err != nil {
				continue // the task is ending
			}
			groups := slices.DeleteFunc(byInterface[cmp.Or(a.Iface, fmt.Sprint("eth", i))], func(g netip.Addr) bool {
				return !multicast.Announced(g)
			})
			slices.SortFunc(groups, netip.Addr.Compare)
			next[at], changed = joined{b.Name, groups}, changed || !slices.Equal(groups, was.groups)
		}
	}
	w.joined = next
	return changed
}

// Check warns of tasks that have joined more groups than count.
func (w *Watcher) Check(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	w.mu.Lock()
	defer w.mu.Unlock()
	names := map[string]bool{}
	for _, j := range w.joined {
		if len(j.groups) > spec.MaxGroups {
			names[j.name] = true
		}
	}
	if len(names) > 0 {
		r.Add("multicast groups", doctor.Warn(
			fmt.Sprintf("only the %d lowest multicast groups on each network reach %s", spec.MaxGroups,
				spec.Few(slices.Sorted(maps.Keys(names)))),
			"join fewer groups, or spread them over several networks"))
	}
}
