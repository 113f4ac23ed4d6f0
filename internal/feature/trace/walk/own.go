package walk

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// What a task that owns its namespace may have changed there, and other tasks can't.

const ownHint = "the task can change its own network, so Shoal repairs nothing there: correct what the task sets up, or restart it"

// owned tells whether the packet is in a namespace that its task owns.
func (w *walk) owned() bool {
	return slices.ContainsFunc(w.node.Wires, func(x trace.Wire) bool { return x.Task.Netns == w.at.Netns })
}

// wireTo returns the wire that has the packet's destination in the current network.
func (w *walk) wireTo() (trace.Wire, bool) {
	i := slices.IndexFunc(w.node.Wires, func(x trace.Wire) bool { return x.Network.Netns == w.at.Netns && x.Addr == w.p.Dst().Addr() })
	if i < 0 {
		return trace.Wire{}, false
	}
	return w.node.Wires[i], true
}

// unplugged tells whether the current network lacks the device of a task.
func unplugged(task trace.Place) bool {
	links, err := nl.Dump(netlink.LinkList)
	return err == nil && !slices.ContainsFunc(links, func(l netlink.Link) bool { return strings.Contains(l.Attrs().Alias, " "+task.Task+" ") })
}

// blame ends a packet's way by a fault of the task.
func (w *walk) blame(format string, args ...any) {
	w.drop(fmt.Sprintf(format, args...), "")
	w.ownFault()
}

// ownFault notes that the task has caused the packet's end.
func (w *walk) ownFault() {
	w.out.Hint = ownHint
	w.because(cause.OwnNetwork)
}

// broken drops the packet, with a hint for namespaces that are Shoal's.
func (w *walk) broken(reason, hint string) {
	w.drop(reason, hint)
	if w.owned() {
		w.ownFault()
	}
}

// resolves walks a query of the task to its name server. It returns nil if the query arrives.
func (w *walk) resolves(ctx context.Context, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
	resp, err := Walker{}.Walk(ctx, &shoalv1.TraceRequest{Task: req.Task, Protocol: "udp", SrcPort: req.SrcPort, Dst: spec.DNSAddr.String(), DstPort: 53}, w.node)
	if err != nil || resp.GetCause().GetCode() != cause.OwnNetwork {
		return nil, err
	}
	resp.Reason = "the name doesn't resolve: " + resp.Reason
	return resp, nil
}

// enterOwned notes the MAC that the network sends to, and returns the task's end of a veth pair.
func (w *walk) enterOwned(l *netlink.Veth, to trace.Wire) (*hop, error) {
	neighs, err := nl.Dump(func() ([]netlink.Neigh, error) { return netlink.NeighList(l.Index, unix.AF_UNSPEC) })
	if err != nil {
		return nil, fmt.Errorf("list neighbours: %w", err)
	}
	for _, n := range neighs {
		if addrOf(n.IP) == to.Addr {
			w.mac = n.HardwareAddr.String()
		}
	}
	next := w.peer(l)
	if next == nil {
		w.blame("%s has moved its device on %s to another namespace", to.Task.Label, w.at.Label)
		return nil, nil
	}
	w.step(l.Name, "to "+next.to.Label, "")
	return next, nil
}

// receiver returns the device that takes what comes in by l: its bridge, if the task has put it into one.
// It returns nil if the packet is dropped.
func (w *walk) receiver(l netlink.Link) netlink.Link {
	if bridge, err := netlink.LinkByIndex(l.Attrs().MasterIndex); err == nil && bridge.Type() == "bridge" {
		l = bridge
	}
	if a := l.Attrs(); w.mac != "" && a.HardwareAddr.String() != w.mac {
		w.blame("device %s of %s has the MAC %s, but the network sends to %s", a.Name, w.at.Label, a.HardwareAddr, w.mac)
		return nil
	}
	return l
}

// leaveOwned has the packet leave the task by a device, which may be the task's own.
func (w *walk) leaveOwned(l netlink.Link, via netip.Addr) (*hop, error) {
	dst, dev := w.p.Dst().Addr(), l.Attrs().Name
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list devices: %w", err)
	}
	for _, x := range links {
		if veth, ok := x.(*netlink.Veth); ok && (veth.Index == l.Attrs().Index || veth.MasterIndex == l.Attrs().Index) {
			if next := w.peer(veth); next != nil && (next.to.VNI != 0 || veth.MasterIndex == 0) {
				if next.to.VNI != 0 && !isGateway(via) {
					w.blame("%s sends to %s, but its only gateway is %s, and another task can't be one", w.at.Label, nextHop(via, dst), spec.LinkGateway)
					return nil, nil
				}
				w.step(dev, "to "+next.to.Label, "")
				return next, nil
			}
		}
	}
	for _, x := range w.node.Wires {
		if x.Task.Netns == w.at.Netns && x.Addr != dst && w.p.IIF == "" && slices.ContainsFunc(x.Subnets, func(s netip.Prefix) bool { return s.Contains(dst) }) {
			w.blame("the routes of %s lead %s into its device %s, and not to %s", w.at.Label, dst, dev, x.Network.Label)
			return nil, nil
		}
	}
	w.out.End, w.out.Task = trace.Inside, w.at.Task
	w.out.Reason = fmt.Sprintf("%s sends it to %s by its own device %s", w.at.Label, dst, dev)
	w.step(dev, "leaves by a device of the task's own", "")
	return nil, nil
}

// isGateway tells whether a network answers for an address on a task's link.
func isGateway(a netip.Addr) bool { return a == spec.LinkGateway || a.Is6() && a.IsLinkLocalUnicast() }

func nextHop(via, dst netip.Addr) string {
	if via == dst {
		return dst.String() + " without a gateway"
	}
	return "the gateway " + via.String()
}

// answers tells whether the task's routes and rules let it answer a packet that it has accepted.
func (w *walk) answers(rules *nft.Rules) (bool, error) {
	if w.p.IIF == "lo" {
		return true, nil
	}
	a := w.p.Answer()
	client := a.Dst().Addr()
	// The rules can mark the answer for another route.
	for first := true; ; first = false {
		rs, err := netlink.RouteGetWithOptions(client.AsSlice(), &netlink.RouteGetOptions{SrcAddr: w.entered.AsSlice(), Mark: a.Mark})
		if err != nil || len(rs) == 0 {
			w.blame("%s has no route back to %s", w.at.Label, client)
			return false, nil
		}
		l, err := netlink.LinkByIndex(rs[0].LinkIndex)
		if err != nil {
			return false, fmt.Errorf("the device to %s: %w", client, err)
		}
		if a.OIF, a.OIFIndex = l.Attrs().Name, l.Attrs().Index; first {
			if ok, err := w.meet(rules, reserved.Output, a); !ok {
				return false, err
			}
			if a.Mark != 0 {
				continue
			}
		}
		if a.OIFIndex != w.p.IIFIndex {
			w.blame("the routes of %s send its answers to %s by %s, and not back by %s", w.at.Label, client, a.OIF, w.p.IIF)
		} else if via := cmp.Or(addrOf(rs[0].Gw), client); w.mac != "" && !isGateway(via) {
			w.blame("%s sends its answers to %s, but its only gateway is %s", w.at.Label, nextHop(via, client), spec.LinkGateway)
		}
		return w.out.End == "", nil
	}
}

// hearsAnswer tells whether the task's rules let in the answer to a packet that it sends.
func (w *walk) hearsAnswer(rules *nft.Rules) (bool, error) {
	a := w.p.Answer()
	a.IIF, a.IIFIndex = w.p.OIF, w.p.OIFIndex
	return w.pass(rules, a, nft.Ingress, reserved.Prerouting, reserved.Input)
}
