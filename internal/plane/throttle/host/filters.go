package host

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// Offsets in packets of IPv4 and IPv6. The kernel gives VXLAN no options of IP.
const (
	atSource4, atDest4, atUDP4 = 12, 16, 20
	atDest6, atUDP6            = 24, 40
	udpToVNI                   = 12
)

type keys = []netlink.TcU32Key

// filter gives packets the class of a node. The number 0 lets them pass all limits, as packets do that match no filter.
type filter struct {
	number int
	v6     bool
	keys   keys
}

// attrs has one priority for each node and version of IP, so that these filters can be removed together.
func (f filter) attrs(l netlink.Link) netlink.FilterAttrs {
	a := netlink.FilterAttrs{LinkIndex: l.Attrs().Index, Parent: root, Priority: uint16(2*f.number + 1), Protocol: unix.ETH_P_IP}
	if f.v6 {
		a.Priority, a.Protocol = a.Priority+1, unix.ETH_P_IPV6
	}
	return a
}

// within matches an address of a prefix at an offset.
func within(at int32, p netip.Prefix) (all keys) {
	addr := p.Masked().Addr().AsSlice()
	for bits := p.Bits(); bits > 0; bits, at, addr = bits-32, at+4, addr[4:] {
		all = append(all, netlink.TcU32Key{Off: at, Mask: ^uint32(0) << max(32-bits, 0), Val: binary.BigEndian.Uint32(addr)})
	}
	return all
}

func is(at int32, a netip.Addr) keys { return within(at, netip.PrefixFrom(a, a.BitLen())) }

func vxlan4(port int) keys {
	return keys{{Off: 8, Mask: 0xff << 16, Val: unix.IPPROTO_UDP << 16}, {Off: atUDP4, Mask: 0xffff, Val: uint32(port)}}
}

func vxlan6(port int) keys {
	return keys{{Off: 4, Mask: 0xff << 8, Val: unix.IPPROTO_UDP << 8}, {Off: atUDP6, Mask: 0xffff, Val: uint32(port)}}
}

// probeFilters match the networks on which nodes probe each other.
func probeFilters(port int) (all []filter) {
	for _, vni := range []uint32{spec.PathNetwork.VNI, spec.EncryptedVNI + spec.PathNetwork.VNI, spec.TrialNetwork.WireVNI()} {
		all = append(all, filter{keys: append(vxlan4(port), netlink.TcU32Key{Off: atUDP4 + udpToVNI, Mask: 0xffffff00, Val: vni << 8})},
			filter{v6: true, keys: append(vxlan6(port), netlink.TcU32Key{Off: atUDP6 + udpToVNI, Mask: 0xffffff00, Val: vni << 8})})
	}
	return all
}

// taskFilters match what tasks send to a node: VXLAN, folded packets, and both directions of connections to mesh addresses.
func taskFilters(port, number int) []filter {
	meshed := is(atDest4, spec.MeshAddr(number))
	all := []filter{
		{number, false, slices.Concat(meshed, vxlan4(port))},
		{number, false, slices.Concat(meshed, within(atSource4, reserved.MeshTasks))},
		{number, false, is(atDest4, reserved.MeshTasksOf(number))},
		{number, true, within(atDest6, reserved.FoldedOf(number))},
	}
	for generation := range uint64(spec.MaxEncryptionKeys) {
		all = append(all, filter{number, false, is(atDest4, spec.EncryptedAddr(number, generation).Addr())},
			filter{number, true, is(atDest6, spec.EncryptedAddr6(number, generation).Addr())})
	}
	return all
}

func addFilters(l netlink.Link, all []filter) error {
	for _, f := range all {
		selector := &netlink.TcU32Sel{Flags: netlink.TC_U32_TERMINAL, Keys: slices.Clip(f.keys)} // the library sends their capacity
		if err := netlink.FilterAdd(&netlink.U32{FilterAttrs: f.attrs(l), ClassId: classOf(f.number), Sel: selector}); err != nil {
			return fmt.Errorf("add a filter, which needs the module cls_u32: %w", err)
		}
	}
	return nil
}

func removeFilters(l netlink.Link, number int) (err error) {
	for _, v6 := range []bool{false, true} {
		if failed := netlink.FilterDel(&netlink.U32{FilterAttrs: filter{number: number, v6: v6}.attrs(l)}); !nl.Absent(failed) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
