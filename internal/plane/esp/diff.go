package esp

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

const (
	// Period is the time between two passes that nothing has asked for. Each renews the Lease.
	Period = Lease * 3 / 10
	// quickPasses is how many passes in a row follow their predecessor at once.
	quickPasses = 8
)

// Leased is the device's address. The kernel removes it after the Lease, and with the last address all routes of IPv4.
// Those of IPv6 have a Lease each.
type Leased struct{ Addr netip.Addr }

// Op puts or removes a Device, Leased, Policy or Route, or removes a State.
type Op struct {
	Remove bool
	Target any
}

// Object implements reconcile.Op.
func (o Op) Object() string {
	switch t := o.Target.(type) {
	case Leased:
		return fmt.Sprintf("address %s of device %s", t.Addr, reserved.DevESP)
	case State:
		return fmt.Sprintf("ESP state %#x from %s to %s", t.SPI, t.Src, t.Dst)
	case Policy:
		return fmt.Sprintf("ESP policy from %s to %s", t.From, t.To)
	case Route:
		return fmt.Sprintf("route to %s by device %s", t.Dst, reserved.DevESP)
	}
	return "device " + reserved.DevESP
}

func (o Op) String() string {
	if o.Remove {
		return "remove " + o.Object()
	}
	return "put " + o.Object()
}

// renews reports whether an operation only gives more time to what the kernel has.
func (o Op) renews(h Have) bool {
	switch t := o.Target.(type) {
	case Leased:
		return !o.Remove && slices.Contains(h.Addrs, t.Addr)
	case Route:
		return !o.Remove && slices.Contains(h.Routes, t)
	}
	return false
}

// Diff returns what the kernel lacks, and what it has too much. Routes go first, and come only when all that they need
// has been read from the kernel. So packets take WireGuard unless ESP is whole.
func Diff(w Want, h Have, now time.Time) (ops []Op) {
	var routes []Route
	for _, pair := range w.Pairs {
		if pair.Carries && w.Ready(pair.Session, h) {
			routes = append(routes, w.routes(pair.Node())...)
		}
	}
	for _, r := range h.Routes {
		if !slices.Contains(routes, r) {
			ops = append(ops, Op{Remove: true, Target: r})
		}
	}
	if w.Device.MTU != 0 && h.Device != w.Device {
		ops = append(ops, Op{Target: w.Device})
	}
	for _, pair := range w.Pairs {
		for _, p := range w.policies(pair.Session) {
			if h.Policies[p.Selector] != p {
				ops = append(ops, Op{Target: p})
			}
		}
	}
	own := reserved.ESPAddr(w.Self)
	renews := len(w.Pairs) > 0 && (!slices.Contains(h.Addrs, own) || now.Sub(h.Renewed) >= Period/2)
	if renews {
		ops = append(ops, Op{Target: Leased{own}})
	}
	for _, a := range h.Addrs {
		if a != own { // it would keep the routes
			ops = append(ops, Op{Remove: true, Target: Leased{a}})
		}
	}
	for _, r := range routes {
		if !slices.Contains(h.Routes, r) || renews && r.Dst.Is6() {
			ops = append(ops, Op{Target: r})
		}
	}
	return append(ops, removals(w, h, now)...)
}

// removals removes what has lingered, and at once what is for a node that has left.
func removals(w Want, h Have, now time.Time) (ops []Op) {
	for object, since := range h.Unwanted {
		if w.departed(object) || now.Sub(since) >= Linger {
			ops = append(ops, Op{Remove: true, Target: object})
		}
	}
	slices.SortFunc(ops, func(a, b Op) int { return strings.Compare(a.Object(), b.Object()) })
	return ops
}

// Target makes a Kernel the target of a reconcile.Loop.
type Target struct {
	Kernel Kernel

	renewed  time.Time
	unwanted map[any]time.Time
	busy     int // passes in a row that had something to do
}

// Observe implements reconcile.Target.
func (t *Target) Observe(_ context.Context, w Want) (Have, error) {
	now := time.Now()
	h, err := t.Kernel.Read()
	if err != nil {
		return h, err
	}
	h.At, h.Renewed, h.Unwanted = now, t.renewed, map[any]time.Time{}
	for _, object := range w.unwanted(h) {
		since, known := t.unwanted[object]
		if !known {
			since = now
		}
		h.Unwanted[object] = since
	}
	t.unwanted = h.Unwanted
	return h, nil
}

// Diff implements reconcile.Target.
func (t *Target) Diff(w Want, h Have, now time.Time) (ops []reconcile.Op, next time.Time) {
	news := false
	for _, op := range Diff(w, h, now) {
		ops, news = append(ops, op), news || !op.renews(h)
	}
	if len(w.Pairs) > 0 { // a slow kernel would stretch the loop's period
		next = now.Add(Period)
	}
	// Probes and routes wait until what they need has been read.
	if !news {
		t.busy = 0
	} else if t.busy < quickPasses {
		t.busy, next = t.busy+1, now.Add(time.Millisecond)
	}
	return ops, next
}

// Apply implements reconcile.Target.
func (t *Target) Apply(_ context.Context, op reconcile.Op) error {
	o, _ := op.(Op)
	now := time.Now()
	err := t.Kernel.Apply(o)
	if _, leased := o.Target.(Leased); leased && !o.Remove && err == nil {
		t.renewed = now
	}
	return err
}

// Same implements reconcile.Comparer.
func (t *Target) Same(a, b Want) bool { return reflect.DeepEqual(a, b) }
