package host

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fwrule"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/lan"
)

// A node may route other machines to the LAN, such as the clients of its VPN. The operator's rules for them name the parent,
// so they miss the packets that leave by the gate. Shoal can't masquerade all of these packets, because tasks would then
// lose the addresses of clients that the LAN has a route to.

// maxSideRoutes bounds the work on a node with very many routes.
const maxSideRoutes = 256

// sideNetwork is a network that the node reaches by another device than the parent.
type sideNetwork struct {
	prefix netip.Prefix
	client netip.Addr // stands for its machines
	device *netlink.LinkAttrs
}

func (p *plug) sideNetworks() (out []sideNetwork) {
	for _, r := range p.routes {
		to := routeOf(r).Dst
		if r.Type != unix.RTN_UNICAST || r.LinkIndex == p.parent.Attrs().Index || !to.Addr().IsGlobalUnicast() || to.Overlaps(p.addr) ||
			len(out) == maxSideRoutes {
			continue
		}
		l, err := netlink.LinkByIndex(r.LinkIndex)
		if err != nil || isInner(l.Attrs()) {
			continue
		}
		client := to.Addr()
		for to.Contains(client.Next()) && (client == to.Addr() || p.onNode(client)) {
			client = client.Next()
		}
		out = append(out, sideNetwork{to, client, l.Attrs()})
	}
	return out
}

// missedRules returns an obstacle for each side network that the host's rules let reach the LAN, but not the task.
func (p *plug) missedRules(sides []sideNetwork) (out []lan.Obstacle, _ error) {
	if len(sides) == 0 || p.gate().LinkIndex == 0 {
		return nil, nil
	}
	gate, err := netlink.LinkByIndex(p.gate().LinkIndex)
	if err != nil {
		return nil, fmt.Errorf("the device of the route to %s: %w", p.addr.Addr(), err)
	}
	rules, err := nft.ReadRules()
	if err != nil {
		return nil, err
	}
	for _, side := range sides {
		commands, err := p.commandsFor(side, rules, gate.Attrs())
		if err != nil {
			return nil, err
		}
		hint := "run '" + strings.Join(commands, " && ") + "', and add the same to the configuration of your VPN or firewall"
		if len(commands) > 0 && !slices.ContainsFunc(out, func(o lan.Obstacle) bool { return o.Hint == hint }) {
			out = append(out, lan.Obstacle{Hint: hint, Text: fmt.Sprintf(
				"the host's rules lead %s from %s to the LAN, but not to the task: they match %s, and the node reaches its own tasks by %s*",
				side.prefix, side.device.Name, p.parent.Attrs().Name, reserved.DevLAN)})
		}
	}
	return out, nil
}

// commandsFor returns the commands after which the rules treat a side network at the gate as they do at the parent.
func (p *plug) commandsFor(side sideNetwork, rules *nft.Rules, gate *netlink.LinkAttrs) (out []string, _ error) {
	toLAN, err := p.forward(side, rules, p.parent.Attrs())
	if err != nil || toLAN.request.Dropped || toLAN.answer.Dropped {
		return nil, err
	}
	toTask, err := p.forward(side, rules, gate)
	if err != nil {
		return nil, err
	}
	if d := toTask.request; d.Dropped && d.Spares == nil {
		out = append(out, d.Before.Accept(fwrule.Match{In: side.device.Name, Out: reserved.DevLAN}))
	}
	// Without a translation, the answers return through the LAN's router and the parent.
	if toLAN.translation == nil {
		return out, nil
	}
	if d := toTask.answer; d.Dropped && d.Spares == nil {
		out = append(out, d.Before.Accept(fwrule.Match{In: reserved.DevLAN, Out: side.device.Name, Invited: true}))
	}
	if toTask.translation != nil {
		return out, nil
	}
	command, err := p.translate(side.prefix, *toLAN.translation)
	return append(out, command), err
}

// passage is what the host's rules do with a forwarded connection.
type passage struct {
	request, answer nft.Decision
	translation     *nft.Change // of the source; nil: none
}

// forward evaluates the rules for a connection from a side network to the task's address, if it left by a device.
func (p *plug) forward(side sideNetwork, rules *nft.Rules, by *netlink.LinkAttrs) (out passage, _ error) {
	// A SYN to port 9, which only the rules for all ports accept (RFC 9293).
	syn := []byte{0x9c, 0x40, 0, 9, 0, 0, 0, 1, 0, 0, 0, 0, 0x50, 2, 0xff, 0xff, 0, 1, 0, 0}
	q := nft.NewPacket(side.client, p.addr.Addr(), unix.IPPROTO_TCP, syn)
	q.IsLocal = func(netip.Addr) bool { return false }
	a := q.Answer()
	q.IIF, q.IIFIndex, q.OIF, q.OIFIndex = side.device.Name, side.device.Index, by.Name, by.Index
	a.IIF, a.IIFIndex, a.OIF, a.OIFIndex = q.OIF, q.OIFIndex, q.IIF, q.IIFIndex
	request, err := rules.Meet(reserved.Forward, q)
	if err != nil {
		return out, err
	}
	answer, err := rules.Meet(reserved.Forward, a)
	if err != nil {
		return out, err
	}
	out = passage{request: request, answer: answer}
	last, err := rules.Meet(reserved.Postrouting, q)
	if i := slices.IndexFunc(last.Changes, func(c nft.Change) bool { return !c.Marks }); q.SNAT && i >= 0 {
		out.translation = &last.Changes[i]
	}
	return out, err
}

// translate returns the command that translates a network's packets to the subnet's tasks, in the table of another translation.
func (p *plug) translate(from netip.Prefix, like nft.Change) (string, error) {
	family, chain := "ip", like.Chain
	if from.Addr().Is6() {
		family = "ip6"
	}
	// A masquerade takes the gate's link-local address, which a server for the own subnet refuses.
	target, statement := "MASQUERADE", "masquerade"
	if own := p.gate().Src; own != nil {
		target, statement = fmt.Sprint("SNAT --to-source ", own), fmt.Sprintf("snat %s to %s", family, own)
	}
	to := p.addr.Masked()
	tables, err := nft.ReadAll()
	for _, t := range tables {
		if t.String() != like.Table {
			continue
		}
		if tool := t.Tool(); tool != "" {
			return fmt.Sprintf("%s -t nat -A POSTROUTING -s %s -d %s -o %s+ -j %s", tool, from, to, reserved.DevLAN, target), nil
		}
		for _, c := range t.Chains { // the translation's own chain may get only the parent's packets
			if c.Hook >= 0 && c.At() == reserved.Postrouting && c.Type == reserved.NAT {
				chain = c.Name
			}
		}
	}
	return fmt.Sprintf(`nft insert rule %s %s %s saddr %s %s daddr %s oifname "%s*" %s`,
		like.Table, chain, family, from, family, to, reserved.DevLAN, statement), err
}
