package plaintcp

import (
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Observed is what a node's kernel has.
type Observed struct {
	// Cards are the devices that send to other nodes. Unfit says why plain TCP can't use them; "": it can.
	Cards []string
	Unfit string
	Slow  bool // one of them doesn't offload tunnels

	Running bool   // there is a hub
	Fault   string // why it has to be replaced
	Asking  bool   // it reports busy connections
	Conns   int    // outer connections in it
	Unused  bool   // it has had none for a while, and still looks at the cards' packets
	// Links has the IDs of the networks with a link to the hub, and whether each link is as wanted.
	Links map[string]bool
	// Absent has the IDs of wanted networks whose namespaces don't exist yet.
	Absent []string
}

// Start creates the hub, in place of an earlier one.
type Start struct{ Why string }

// Stop removes the hub with all its links.
type Stop struct{}

// Rest has the hub ignore the cards' packets until its next outer connection.
type Rest struct{}

// Ask says whether the hub reports busy connections.
type Ask struct{ On bool }

// Link joins a network to the hub, in place of an earlier link.
type Link struct{ Network }

// Unlink removes a network's link.
type Unlink struct{ ID string }

const object = "plain TCP"

// Object implements reconcile.Op.
func (Start) Object() string { return object }

// Object implements reconcile.Op.
func (Stop) Object() string { return object }

// Object implements reconcile.Op.
func (Rest) Object() string { return object }

// Object implements reconcile.Op.
func (Ask) Object() string { return object }

// Object implements reconcile.Op.
func (o Link) Object() string { return "network " + o.Name + ": " + object }

// Object implements reconcile.Op.
func (o Unlink) Object() string { return "network " + o.ID + ": " + object }

func (o Start) String() string {
	if o.Why != "" {
		return "restart plain TCP: " + o.Why
	}
	return "start plain TCP"
}

func (Stop) String() string { return "stop plain TCP" }

func (Rest) String() string { return "remove the unused chains of plain TCP" }

func (o Ask) String() string {
	if o.On {
		return "look for busy connections"
	}
	return "stop looking for busy connections"
}

func (o Link) String() string   { return "give network " + o.Name + " plain TCP" }
func (o Unlink) String() string { return "take plain TCP from network " + o.ID }

// leaveCheck is the time between two looks at whether the outer connections have ended.
const leaveCheck = 200 * time.Millisecond

// Target is a Kernel as a reconcile.Target.
type Target struct{ Kernel }

var _ reconcile.Target[State, Observed] = Target{}

// Same implements reconcile.Comparer.
func (Target) Same(a, b State) bool {
	return a.At == b.At && a.Spoiled == b.Spoiled && a.Asked == b.Asked && slices.Equal(a.Networks, b.Networks)
}

// Diff implements reconcile.Target. A hub stays until its connections have ended, so that none loses a packet.
func (Target) Diff(want State, have Observed, now time.Time) (ops []reconcile.Op, next time.Time) {
	asks := have.Slow || want.Spoiled
	wanted := want.At.IsValid() && have.Unfit == "" && (asks || want.Asked)
	switch {
	case !wanted && have.Conns > 0:
		return nil, now.Add(leaveCheck)
	case !wanted && have.Running:
		return []reconcile.Op{Stop{}}, next
	case !wanted:
		return nil, next
	case !have.Running || have.Fault != "":
		return []reconcile.Op{Start{have.Fault}}, now
	}
	if have.Unused {
		ops = append(ops, Rest{})
	}
	if asks != have.Asking {
		ops = append(ops, Ask{asks})
	}
	for _, n := range want.Networks {
		if !have.Links[n.ID] && !slices.Contains(have.Absent, n.ID) {
			ops = append(ops, Link{n})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(have.Links)) {
		if !want.Has(id) || slices.Contains(have.Absent, id) {
			ops = append(ops, Unlink{id})
		}
	}
	return ops, next
}
