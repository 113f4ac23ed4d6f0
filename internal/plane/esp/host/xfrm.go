package host

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/esp"
)

// A state's reqid is the other node's number, which the fast path reads (bpf/fold.h).

// replayWindow is the kernel's largest. The queues of a card change the order of a pair's packets.
const replayWindow = 4096

// Install implements esp.Kernel.
func (k *Kernel) Install(s esp.State, key esp.Key, out bool) error {
	k.keyed.Store(true)
	if err := install(s, key, out); err != nil {
		return fmt.Errorf("add an ESP state: %w", err)
	}
	return nil
}

func install(s esp.State, key esp.Key, out bool) error {
	x := xfrmState(s)
	x.Aead = &netlink.XfrmStateAlgo{Name: "rfc4106(gcm(aes))", Key: key[:], ICVLen: 128}
	x.ESN, x.ReplayWindow, x.Limits.TimeHard = true, replayWindow, uint64(esp.KeyLife.Seconds())
	if out {
		x.Limits.PacketHard = esp.MaxPackets
	}
	return netlink.XfrmStateAdd(x)
}

func xfrmState(s esp.State) *netlink.XfrmState {
	all := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	if s.Inner6 {
		all = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	return &netlink.XfrmState{
		Src: s.Src.AsSlice(), Dst: s.Dst.AsSlice(), Spi: int(s.SPI), Reqid: s.Node, Ifid: reserved.IDESP,
		Proto: netlink.XFRM_PROTO_ESP, Mode: netlink.XFRM_MODE_TUNNEL, Selector: &netlink.XfrmPolicy{Src: ipNet(all), Dst: ipNet(all)},
	}
}

func xfrmPolicy(p esp.Policy) *netlink.XfrmPolicy {
	x := &netlink.XfrmPolicy{Src: ipNet(p.From), Dst: ipNet(p.To), Dir: netlink.XFRM_DIR_IN, Ifid: reserved.IDESP}
	if p.Out {
		x.Dir = netlink.XFRM_DIR_OUT
	}
	x.Tmpls = []netlink.XfrmPolicyTmpl{{
		Src: p.Src.AsSlice(), Dst: p.Dst.AsSlice(), Spi: int(p.SPI), Reqid: p.Node,
		Proto: netlink.XFRM_PROTO_ESP, Mode: netlink.XFRM_MODE_TUNNEL,
	}}
	return x
}

func readStates(h *esp.Have) error {
	all, err := nl.Dump(func() ([]netlink.XfrmState, error) { return netlink.XfrmStateList(netlink.FAMILY_ALL) })
	if err != nil {
		return fmt.Errorf("list the xfrm states: %w", err)
	}
	h.States = map[esp.State]uint64{}
	for _, x := range all {
		// A state without a cipher stands for one that a policy has missed. The kernel removes it.
		if x.Ifid == reserved.IDESP && x.Aead != nil {
			s := esp.State{Node: x.Reqid, Src: addrOf(x.Src), Dst: addrOf(x.Dst), SPI: uint32(x.Spi)} //nolint:gosec // it has 32 bits
			s.Inner6 = len(x.Selector.Dst.Mask) == net.IPv6len
			h.States[s] = x.Statistics.Packets
		}
	}
	return nil
}

func readPolicies(h *esp.Have) error {
	h.Policies = map[esp.Selector]esp.Policy{}
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		all, err := nl.Dump(func() ([]netlink.XfrmPolicy, error) { return netlink.XfrmPolicyList(family) })
		if err != nil {
			return fmt.Errorf("list the xfrm policies: %w", err)
		}
		for _, x := range all {
			if x.Ifid != reserved.IDESP || x.Dir > netlink.XFRM_DIR_OUT {
				continue
			}
			p := esp.Policy{Selector: esp.Selector{Out: x.Dir == netlink.XFRM_DIR_OUT, From: prefixOf(x.Src, family), To: prefixOf(x.Dst, family)}}
			if len(x.Tmpls) == 1 && x.Action == netlink.XFRM_POLICY_ALLOW {
				t := x.Tmpls[0]
				p.Node, p.Src, p.Dst, p.SPI = t.Reqid, addrOf(t.Src), addrOf(t.Dst), uint32(t.Spi) //nolint:gosec // it has 32 bits
			}
			h.Policies[p.Selector] = p
		}
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// prefixOf reads a selector's prefix. The library takes an IPv6 address that ends in 96 zeros for one of IPv4.
func prefixOf(n *net.IPNet, family int) netip.Prefix {
	a := addrOf(n.IP)
	if family == netlink.FAMILY_V6 && a.Is4() {
		var b [16]byte
		copy(b[:], a.AsSlice())
		a = netip.AddrFrom16(b)
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(a, bits)
}
