package walk

import (
	"cmp"
	"net/netip"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/fwrule"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// acceptHint says how to let a packet pass another program's firewall. The rule that drops it
// stays, because it may be a list of bans, or the last rule of the firewall.
func (w *walk) acceptHint(point string, d nft.Decision, p *nft.Packet) string {
	if d.Handle == 0 && point == reserved.Forward && w.at.Netns == "" && !p.Reply {
		return "accept it in your firewall's configuration, after your own rules: 'shoal doctor' on this node shows the command"
	}
	// The addresses and ports on an egress link change with networks and replicas.
	if point == reserved.Output && w.at.Netns == "" && strings.HasPrefix(p.OIF, reserved.DevEgress) {
		return "accept the node's packets to Shoal's interfaces with '" + d.Before.Accept(fwrule.Match{Out: reserved.DevEgress}) +
			"', and in your firewall's configuration"
	}
	if dev := cmp.Or(p.IIF, p.OIF); w.at.Netns == "" && strings.HasPrefix(dev, reserved.DevWireGuard) {
		return d.Before.AdviseInside(int(p.Dst().Port()), p.IIF == "")
	}
	m := fwrule.Match{From: []netip.Addr{p.Src().Addr()}, To: []netip.Addr{p.Dst().Addr()}, Protocol: strconv.Itoa(int(p.Proto())), Port: int(p.Dst().Port())}
	if p.Reply {
		m.Port, m.FromPort = int(p.Src().Port()), true
	}
	if m.Port != 0 {
		m.Protocol = protocols[p.Proto()]
	}
	command := d.Before.Accept(m)
	if w.at.Netns != "" {
		command = "ip netns exec " + w.at.Netns + " " + command
	}
	return "if these packets should pass, accept only them with '" + command + "', and in your firewall's configuration"
}
