package walk

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nft"
)

// A node with a second link often routes by source address. But the host routes a task's packet while it still has
// its inner source, and translates it afterwards. So such rules miss it, unless another rule marks it.

// ownTable returns the routing table that a rule gives the node's own packets from one address to another, if a
// forwarded packet with a route leaves elsewhere. It returns 0 if there is none.
func ownTable(from, to netip.Addr, taken netlink.Route) int {
	own, err := netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()})
	if err != nil || len(own) == 0 || taken.Gw == nil || own[0].Table == taken.Table ||
		own[0].LinkIndex == taken.LinkIndex && own[0].Gw.Equal(taken.Gw) {
		return 0
	}
	return own[0].Table
}

// answersByOwnLink tells whether the answers of a published port leave as the rules for its address want.
func (w *walk) answersByOwnLink(a *nft.Packet, taken netlink.Route) bool {
	at := w.p.To.Addr()
	table := ownTable(at, a.Dst().Addr(), taken)
	rules, err := netlink.RuleList(taken.Family)
	if table == 0 || err != nil || slices.ContainsFunc(rules, func(r netlink.Rule) bool { return r.Mark != 0 && r.Table == table }) {
		return true
	}
	family, flag := "ip", ""
	if at.Is6() {
		family, flag = "ip6", " -6"
	}
	w.drop(fmt.Sprintf("%s from %s by their own link: they go to the router %s, because a rule for that source doesn't "+
		"match forwarded packets", trace.NoWayBack, at, taken.Gw),
		fmt.Sprintf("mark them: nft 'table %[1]s answers { chain c { type filter hook prerouting priority mangle; ct direction "+
			"reply ct original %[1]s daddr %[2]s meta mark set %[3]d; }; }'; ip%[4]s rule add fwmark %[3]d lookup %[3]d",
			family, at, table, flag))
	w.because(cause.NoWayBack)
	w.step("routing", "the answers leave by another link", "")
	return false
}

// doubtOwnLink notes a packet that gets a source address whose rules want another link than the one that it takes.
func (w *walk) doubtOwnLink(inner netip.Addr) {
	p := w.p
	from, to := p.Src().Addr(), p.Dst().Addr()
	if p.DNAT || p.IIF == "" || from == inner {
		return
	}
	taken, err := netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{Iif: p.IIF, SrcAddr: inner.AsSlice(), Mark: p.Mark})
	if err != nil || len(taken) == 0 {
		return
	}
	if table := ownTable(from, to, taken[0]); table != 0 {
		w.out.Doubts = append(w.out.Doubts, fmt.Sprintf("it leaves by %s, although the node's rules give the source %s "+
			"another link: the router %s may drop it; 'ip%s rule add from %s lookup %d' sends it there", p.OIF, from, taken[0].Gw,
			map[bool]string{true: " -6"}[inner.Is6()], inner, table))
	}
}
