package overlay

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// WayBack lets a task answer on a network that it is leaving, after its default route has moved to another one. It is
// a routing rule for the task's address there, and a table with a default route.
type WayBack struct {
	Netns string
	Table int
	V6    bool
	Addr  netip.Addr // observed: invalid if the rule is missing
	Dev   string     // observed: empty if the route is missing
}

type wayBackKey struct {
	netns string
	table int
	v6    bool
}

// Key implements Object.
func (o WayBack) Key() any { return wayBackKey{o.Netns, o.Table, o.V6} }

// It comes before the new default route.
func (WayBack) rank() int        { return rankLinkRoute }
func (o WayBack) place() string  { return o.Netns }
func (o WayBack) device() string { return o.Dev }
func (o WayBack) order() string  { return fmt.Sprint(o.Table, o.V6) }
func (o WayBack) label() string {
	return fmt.Sprintf("routing table %d of IPv%s", o.Table, version(o.V6))
}

// String implements Object.
func (o WayBack) String() string { return fmt.Sprintf("%s from %s dev %s", o.label(), o.Addr, o.Dev) }

func version(v6 bool) string {
	if v6 {
		return "6"
	}
	return "4"
}

func wayBack(netns, dev string, number int, a netip.Addr) WayBack {
	return WayBack{Netns: netns, Table: reserved.TableReplies + number&0xffff, V6: a.Is6(), Addr: a, Dev: dev}
}

// defaultRoutes tells which of a task's networks can have its default routes.
type defaultRoutes struct {
	b         spec.Sandbox
	nets      map[string]*network
	entrances map[spec.Entrance]bool
}

// keeps reports whether the task stays on a network that has an IP version and matches.
func (d defaultRoutes) keeps(v6 bool, match func(*network) bool) bool {
	return slices.ContainsFunc(d.b.Attachments, func(a spec.Attachment) bool {
		n := d.nets[a.Network]
		hasVersion := slices.ContainsFunc(a.Addrs, func(x netip.Addr) bool { return x.Is6() == v6 })
		kept := a.Leaving == 0 && n != nil
		return kept && hasVersion && match(n)
	})
}

// mayUse reports whether a network can have the default route. An internal one has it only for the answers of published
// ports, and yields to one with a way out.
func (d defaultRoutes) mayUse(n *network, v6 bool) bool {
	if !n.Internal {
		return true
	}
	return d.entrances[spec.Entrance{Network: n.ID, Task: d.b.Task}] && !d.keeps(v6, func(o *network) bool { return !o.Internal })
}

// handsOver reports whether a replica's default route of an IP version leaves an attachment early. Its published ports
// then work on both networks, while the nodes change over.
func (d defaultRoutes) handsOver(from spec.Attachment, v6 bool) bool {
	if from.Leaving == 0 || d.b.Service == "" || d.b.Owns() {
		return false
	}
	return d.keeps(v6, func(n *network) bool { return d.mayUse(n, v6) })
}
