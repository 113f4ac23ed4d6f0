package walk

import (
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// fastPath says which packets of the connection the programs of package internal/plane/fastpath/tc take. They
// leave a task's connections to the outside to the rules, and published ports over IPv6.
func (w *walk) fastPath(r *route) {
	p := w.p
	if w.at.Netns == "" || p.Proto() != unix.IPPROTO_TCP && p.Proto() != unix.IPPROTO_UDP {
		return
	}
	takes := r.dev != reserved.DevOut && p.CTMark&reserved.MarkCounted == 0 && (p.Mark == 0 || p.Mark == spec.NodeMarkBase && p.Dst().Addr().Is4())
	what := "once both sides have answered, the connection's packets bypass these rules"
	if p.Proto() == unix.IPPROTO_UDP {
		what = "after these rules have accepted the flow, its datagrams may bypass them"
	}
	if takes {
		if name := fastProgram(p.IIFIndex, netlink.HANDLE_MIN_INGRESS); name != "" {
			w.step("fast path", what, name)
		}
	}
	if r.dev == reserved.DevVXLAN && (takes || p.Proto() == unix.IPPROTO_TCP) {
		switch name := fastProgram(r.index, netlink.HANDLE_MIN_EGRESS); {
		case name == "":
		case strings.Contains(name, reserved.Folding):
			if p.Proto() == unix.IPPROTO_TCP {
				w.step("folding", "if that node folds too, packets of a busy connection but SYNs and resets may be encrypted without VXLAN", name)
			}
		default:
			w.step("host bypass", "after the host has passed a packet to or from that node, others but SYNs and resets may skip the host's rules for 0.1 s", name)
		}
	}
	if r.dev == reserved.DevVXLAN && p.Proto() == unix.IPPROTO_TCP && w.node.PlainTCP != nil {
		if way := w.node.PlainTCP(w.at.Netns, w.node.Peers[r.via]); way != "" {
			w.step("plain TCP", way, "device "+reserved.DevPlain)
		}
	}
}

// socket says if a task's connection gets its replica before it has packets. The walk goes on by the
// rules, which have the same replicas and take over when the agent ends.
func (w *walk) socket() {
	if dst := w.p.Dst().Addr(); w.node.InSocket != nil && w.p.Proto() == unix.IPPROTO_TCP && w.node.InSocket(w.at.Netns, dst) {
		w.step("connect", "the socket already chooses the replica of "+dst.String()+", so packets have its address from the start", "eBPF program shoal_connect4")
	}
}

// fastProgram describes the fast path's program at a device's ingress, or the host bypass's at its egress, or returns "".
func fastProgram(dev int, side uint32) string {
	l, err := netlink.LinkByIndex(dev)
	if err != nil {
		return ""
	}
	fs, err := netlink.FilterList(l, side)
	if err != nil {
		return "" // no such qdisc
	}
	for _, f := range fs {
		if b, ok := f.(*netlink.BpfFilter); ok && strings.HasPrefix(b.Name, reserved.FastPath+"-") {
			if side == netlink.HANDLE_MIN_EGRESS && strings.HasSuffix(b.Name, reserved.NoBypass) {
				return ""
			}
			return "eBPF program " + b.Name + " on " + l.Attrs().Name
		}
	}
	return ""
}
