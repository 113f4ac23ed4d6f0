package lan

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// announcements are the delays of those after the first, which may get lost.
var announcements = []time.Duration{200 * time.Millisecond, time.Second}

// afterReturn are the delays of announcements after another node has returned. Its old task may have misled the LAN.
var afterReturn = []time.Duration{time.Second, 3 * time.Second, 6 * time.Second}

// Target is a Kernel as a reconcile.Target. Create it with NewTarget, and close it after its loop has ended.
type Target struct {
	kernel Kernel
	prober prober
	lost   map[string]time.Time
	due    map[Place][]time.Time
	alive  int
	clean  bool // the kernel had nothing at the last look

	mu     sync.Mutex
	waits  map[Place]Wait
	failed map[Place]error // of the last put, or of a probe
}

// NewTarget returns a Target.
func NewTarget(k Kernel) *Target {
	return &Target{kernel: k, prober: prober{kernel: k}, due: map[Place][]time.Time{}, failed: map[Place]error{}}
}

// Close ends the probes.
func (t *Target) Close() { t.prober.keep(nil) }

// Waits lists the tasks' interfaces that aren't on their LANs, as of the last pass.
func (t *Target) Waits() []Wait {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []Wait
	for at, w := range t.waits {
		if err := t.failed[at]; err != nil && !w.Fault {
			w.Text, w.Fault = err.Error(), true
		}
		out = append(out, w)
	}
	slices.SortFunc(out, func(a, b Wait) int {
		return cmp.Or(cmp.Compare(a.Port.Netns, b.Port.Netns), cmp.Compare(a.Port.Dev, b.Port.Dev))
	})
	return out
}

// Observe implements reconcile.Target. It reads nothing on a node without tasks on a LAN.
func (t *Target) Observe(_ context.Context, want Want) (have State, err error) {
	now, waits := time.Now(), map[Place]Wait{}
	if len(want.Ports) > 0 || !t.clean {
		have, err = t.read(want, now)
	}
	if err == nil {
		p := newPlan(want, have, now)
		waits = p.waits
		for _, o := range p.ofTask {
			if o.fresh {
				waits[o.at] = Wait{Port: *o.port, Text: "its device is being set up"}
			}
		}
	}
	for i := 0; err != nil && i < len(want.Ports); i++ {
		waits[want.Ports[i].Place] = Wait{Port: want.Ports[i], Text: err.Error()}
	}
	t.prober.keep(waits)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waits = waits
	maps.DeleteFunc(t.failed, func(at Place, _ error) bool { _, waiting := waits[at]; return !waiting && at.Netns != "" })
	return have, err
}

func (t *Target) read(want Want, now time.Time) (have State, err error) {
	var namespaces []string
	for _, p := range want.Ports {
		namespaces = append(namespaces, p.Netns)
	}
	t.clean = false
	if have.Host, err = t.kernel.Host(); err != nil {
		return have, err
	}
	if have.Links, have.Gone, err = t.kernel.Links(slices.Compact(namespaces)); err != nil {
		return have, err
	}
	t.clean = len(want.Ports)+len(have.Links)+len(have.Gone) == 0
	have.Lost, have.Due, have.Probes = map[string]time.Time{}, map[Place]time.Time{}, t.prober.snapshot()
	for _, d := range have.Host.Devices {
		if !d.Carrier {
			have.Lost[d.Name] = cmp.Or(t.lost[d.Name], now)
		}
	}
	due := map[Place][]time.Time{}
	for _, p := range want.Ports {
		if due[p.Place] = t.due[p.Place]; want.Alive > t.alive && t.alive > 0 {
			due[p.Place] = after(now, afterReturn)
		}
		if len(due[p.Place]) > 0 {
			have.Due[p.Place] = due[p.Place][0]
		}
	}
	t.lost, t.due, t.alive = have.Lost, due, want.Alive
	return have, nil
}

func after(now time.Time, delays []time.Duration) (out []time.Time) {
	for _, d := range delays {
		out = append(out, now.Add(d))
	}
	return out
}

// Diff implements reconcile.Target.
func (*Target) Diff(want Want, have State, now time.Time) ([]reconcile.Op, time.Time) {
	p := newPlan(want, have, now)
	return p.ops(), p.next
}

// Same implements reconcile.Comparer.
func (*Target) Same(a, b Want) bool { return reflect.DeepEqual(a, b) }

// Apply implements reconcile.Target.
func (t *Target) Apply(_ context.Context, planned reconcile.Op) error {
	o, ok := planned.(op)
	if !ok {
		return fmt.Errorf("%s: unknown operation %T", planned.Object(), planned)
	}
	switch o.verb {
	case release:
		return t.kernel.Release(o.at.Netns)
	case remove:
		return t.kernel.Delete(o.at)
	case meet:
		if k, ok := t.kernel.(Neighbours); ok {
			return k.AddNeighs(o.at, o.link.Neighs)
		}
		return t.kernel.Put(o.at, o.link)
	case tell:
		if due := t.due[o.at]; len(due) > 0 {
			t.due[o.at] = due[1:]
		}
		return t.kernel.Announce(o.at, o.port.Addrs)
	case ask:
		err := t.prober.ask(o.by, Question{o.at, o.addr}, o.first)
		if err != nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			// The reason is usually that the device which asks can't be made.
			t.failed[o.at] = cmp.Or(t.failed[Place{Dev: o.by}], err)
		}
		return err
	case put:
	}
	return t.put(o)
}

func (t *Target) put(o op) error {
	err := t.kernel.Put(o.at, o.link)
	if err == nil && o.fresh {
		t.prober.forget(o.at)
		t.due[o.at] = after(time.Now(), announcements)
		_ = t.kernel.Announce(o.at, o.port.Addrs) // the next one reports it
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed[o.at] = err; err != nil {
		return err
	}
	if delete(t.failed, o.at); o.fresh {
		delete(t.waits, o.at)
	}
	return nil
}
