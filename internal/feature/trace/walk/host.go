package walk

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// How other programs' rules and routes on the host break a connection without dropping its first packet.

// fromOutside has a client's packet arrive. Traces name a node of the mesh by its address there, which no client can
// use. So such a packet goes to the node's address on the client's side.
func (w *walk) fromOutside(h *hop) error {
	p := w.p
	if err := w.enter(h); err != nil || w.out.End != "" || p.IIF == reserved.DevMesh || !spec.MeshPrefix.Contains(p.Dst().Addr()) {
		return err
	}
	back, err := netlink.RouteGet(p.Src().Addr().AsSlice())
	if err != nil {
		return fmt.Errorf("the route to %s: %w", p.Src().Addr(), err)
	}
	if len(back) > 0 && back[0].Src != nil && back[0].Type != unix.RTN_LOCAL {
		p.SetDst(netip.AddrPortFrom(addrOf(back[0].Src), 0))
		p.To = p.Dst()
		w.step(p.IIF, "outside of the mesh, this node has the address "+p.To.Addr().String(), "")
	}
	return nil
}

// misses drops a packet for a published port that another program's rule has taken before Shoal's
// could. before is the packet as it came to the hook.
func (w *walk) misses(rules *nft.Rules, point string, d nft.Decision, before *nft.Packet) bool {
	if w.at.Netns != "" || d.Diverted == nil || ourTable(d.Diverted.Table) {
		return false
	}
	ours, _ := rules.Split()
	what := describe(before)
	if alone, err := ours.Meet(point, before); err != nil || alone.Diverted == nil || !before.DNAT {
		return false
	}
	place := fmt.Sprintf("table %s, chain %s", d.Diverted.Table, d.Diverted.Chain)
	w.step(point, "misses the published port", place)
	w.drop(fmt.Sprintf("%s takes %s before Shoal does, and %s (%s)", trace.HostFirewall, what, d.Diverted.What, place),
		"remove that rule, or publish another port")
	w.because(cause.HostFirewall)
	w.out.BySource = d.BySource
	return true
}

// hostAnswers tells whether other programs' rules let pass the answer to a packet that has passed the
// host. client is its source before the host translated it.
func (w *walk) hostAnswers(rules *nft.Rules, client netip.AddrPort) (bool, error) {
	p := w.p
	sent, received := p.IIF == "", p.OIF == ""
	// What nodes send each other by UDP, like VXLAN, has no answers.
	if w.at.Netns != "" || p.IIF == "lo" || p.Proto() == unix.IPPROTO_UDP && (sent || received) {
		return true, nil
	}
	points := []string{nft.Ingress, reserved.Prerouting, reserved.Forward, reserved.Postrouting, nft.Egress}
	if sent {
		points = []string{nft.Ingress, reserved.Prerouting, reserved.Input}
	} else if received {
		points = []string{reserved.Output, reserved.Postrouting, nft.Egress}
	}
	w.doubtOwnLink(client.Addr())
	_, others := rules.Split()
	a := p.Answer()
	a.IIF, a.IIFIndex = p.OIF, p.OIFIndex
	for _, point := range points {
		if point != nft.Ingress && point != reserved.Prerouting {
			a.SetDst(client)
			a.OIF, a.OIFIndex = p.IIF, p.IIFIndex
		}
		if point == reserved.Forward && !w.routesAnswer(a) {
			return false, nil
		}
		if point == nft.Egress && p.DNAT {
			a.SetSrc(p.To)
		}
		d, err := others.Meet(point, a)
		if err != nil {
			return false, err
		}
		// Firewalls have many ways to accept answers, so a rule that isn't understood counts as one.
		if d.Dropped && d.Spares == nil {
			return w.follow(point, d, a), nil
		}
	}
	return true, nil
}

// routesAnswer tells whether the host has a route for an answer that it forwards. Routing rules can give
// answers other routes than the host's own packets to that client.
func (w *walk) routesAnswer(a *nft.Packet) bool {
	from, to := a.Src().Addr(), a.Dst().Addr()
	taken, err := netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{Iif: a.IIF, SrcAddr: from.AsSlice(), Mark: a.Mark})
	if !nl.NoRoute(err) {
		return len(taken) == 0 || !w.p.DNAT || w.answersByOwnLink(a, taken[0])
	}
	if !w.notForwarded(a.IIF) {
		w.drop(fmt.Sprintf("%s from %s to %s", trace.NoWayBack, from, to), "see 'ip rule', and the tables that it names")
		w.because(cause.NoWayBack)
	}
	w.step("routing", "no route for the answers", "")
	return false
}
