package fastpath

import (
	"cmp"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Set installs the program on all devices of a network's namespace, or removes it from all.
type Set struct {
	Want Network
	Why  string // what was found wrong
}

// Object implements reconcile.Op.
func (o Set) Object() string { return "network " + o.Want.Name + ": fast path" }

func (o Set) String() string {
	verb := "remove"
	if o.Want.Fast {
		verb = "install"
	}
	return o.Object() + ": " + verb + " (" + o.Why + ")"
}

// SetUnderlay moves the programs of the host bypass to the device that was observed to have
// State.Underlay, or removes them if there is none. It also sets those of the WireGuard devices.
type SetUnderlay struct {
	Why string // what was found wrong
}

// Object implements reconcile.Op.
func (SetUnderlay) Object() string { return "fast path: host bypass" }

func (o SetUnderlay) String() string { return o.Object() + ": update (" + o.Why + ")" }

// Diff returns what leads from have to want.
func Diff(want, have State) (ops []reconcile.Op) {
	is := map[string]Network{}
	for _, n := range have.Networks {
		is[n.Netns] = n
	}
	for _, w := range want.Networks {
		h, ok := is[w.Netns]
		if !ok || h.Absent || h.Fast == w.Fast && h.Fault == "" {
			continue
		}
		ops = append(ops, Set{Want: w, Why: cmp.Or(h.Fault, "the network has changed")})
	}
	if have.Fault != "" {
		ops = append(ops, SetUnderlay{Why: have.Fault})
	}
	return ops
}
