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

// handsOver reports whether a replica's default route of an IP version leaves an attachment early. Its published ports
// then work on both networks, while the nodes change over.
func handsOver(b spec.Sandbox, from spec.Attachment, nets map[string]*network, v6 bool) bool {
	return from.Leaving != 0 && b.Service != "" && !b.Owns() && slices.ContainsFunc(b.Attachments, func(a spec.Attachment) bool {
		n := nets[a.Network]
		return a.Leaving == 0 && n != nil && !n.Internal && slices.ContainsFunc(a.Addrs, func(x netip.Addr) bool { return x.Is6() == v6 })
	})
}
