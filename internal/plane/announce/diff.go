package announce

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Action is the kind of an Op.
type Action uint8

// The actions, in the order in which they are applied.
const (
	AddDevice Action = iota // creates reserved.DevRouted, and switches it on
	Put                     // adds an address, or renews its lifetime
	Remove
	RemoveDevice
)

// Op is one change to the kernel.
type Op struct {
	Action Action
	Placement
	Lifetime time.Duration // of Put
}

// String returns the change as an error message names it.
func (o Op) String() string {
	switch o.Action {
	case AddDevice:
		return "create device " + o.Device
	case Put:
		return fmt.Sprintf("add %s to %s", o.Addr, o.Device)
	case Remove:
		return fmt.Sprintf("remove %s from %s", o.Addr, o.Device)
	}
	return "remove device " + o.Device
}

// renewAfter is the age at which an address gets its full lifetime again.
const renewAfter = 2 * time.Second

// Diff returns the changes that give the kernel exactly the wanted addresses, each for a lifetime.
func Diff(want []Placement, have State, lifetime time.Duration) (ops []Op) {
	routed := false
	for _, p := range want {
		routed = routed || p.Device == reserved.DevRouted
		if left, has := have.Placed[p]; !has || left <= lifetime-renewAfter || left > lifetime {
			ops = append(ops, Op{Action: Put, Placement: p, Lifetime: lifetime})
		}
	}
	for p := range have.Placed {
		if !slices.Contains(want, p) {
			ops = append(ops, Op{Action: Remove, Placement: p})
		}
	}
	d, exists := have.Device(reserved.DevRouted)
	// Another agent of the machine may have addresses there.
	used := slices.ContainsFunc(d.Addrs, func(p netip.Prefix) bool { return p.Addr().IsGlobalUnicast() })
	if routed && !d.Up {
		ops = append(ops, Op{Action: AddDevice, Placement: Placement{Device: reserved.DevRouted}})
	} else if !routed && exists && !used {
		ops = append(ops, Op{Action: RemoveDevice, Placement: Placement{Device: reserved.DevRouted}})
	}
	slices.SortFunc(ops, func(a, b Op) int { return cmp.Or(cmp.Compare(a.Action, b.Action), a.Addr.Compare(b.Addr)) })
	return ops
}
