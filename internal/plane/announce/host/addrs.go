package host

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	rtnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The functions of this file write their own messages, because package netlink doesn't know an address's metric.

// addr is an address of a device.
type addr struct {
	netip.Prefix
	metric uint32
	left   time.Duration
}

// listAddrs returns all addresses, by the index of their device.
func listAddrs() (map[int][]addr, error) {
	req := rtnl.NewNetlinkRequest(unix.RTM_GETADDR, unix.NLM_F_DUMP)
	req.AddData(rtnl.NewIfAddrmsg(unix.AF_UNSPEC))
	msgs, err := req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWADDR)
	if err != nil {
		return nil, err
	}
	out := map[int][]addr{}
	for _, m := range msgs {
		if len(m) < unix.SizeofIfAddrmsg {
			continue
		}
		head := rtnl.DeserializeIfAddrmsg(m)
		attrs, err := rtnl.ParseRouteAttrAsMap(m[unix.SizeofIfAddrmsg:])
		if err != nil {
			return nil, err
		}
		ip, ok := netip.AddrFromSlice(attrs[unix.IFA_LOCAL].Value)
		if !ok {
			ip, _ = netip.AddrFromSlice(attrs[unix.IFA_ADDRESS].Value)
		}
		a := addr{Prefix: netip.PrefixFrom(ip, int(head.Prefixlen))}
		if b := attrs[unix.IFA_RT_PRIORITY].Value; len(b) == 4 {
			a.metric = binary.NativeEndian.Uint32(b)
		}
		if b := attrs[unix.IFA_CACHEINFO].Value; len(b) >= unix.SizeofIfaCacheinfo {
			a.left = time.Duration(rtnl.DeserializeIfaCacheInfo(b).Valid) * time.Second
		}
		if a.IsValid() {
			out[int(head.Index)] = append(out[int(head.Index)], a)
		}
	}
	return out, nil
}

// putAddr adds an address, or renews it. The address has no subnet, and with IPv6 it is deprecated from the start. So
// the kernel doesn't choose it as a source. It skips duplicate address detection, which would fail while the former
// holder still has the address.
func (k Kernel) putAddr(device int, a netip.Addr, lifetime time.Duration) error {
	req := addrRequest(unix.RTM_NEWADDR, unix.NLM_F_CREATE|unix.NLM_F_REPLACE, device, a)
	var times rtnl.IfaCacheInfo
	if times.Valid = uint32(lifetime / time.Second); a.Is4() {
		times.Prefered = times.Valid //nolint:misspell // the kernel's spelling
	}
	req.AddData(rtnl.NewRtAttr(unix.IFA_CACHEINFO, times.Serialize()))
	req.AddData(rtnl.NewRtAttr(unix.IFA_FLAGS, rtnl.Uint32Attr(unix.IFA_F_NODAD|unix.IFA_F_NOPREFIXROUTE)))
	req.AddData(rtnl.NewRtAttr(unix.IFA_RT_PRIORITY, rtnl.Uint32Attr(k.mark)))
	_, err := req.Execute(unix.NETLINK_ROUTE, 0)
	if err == nil && a.Is6() {
		awaitLocal(device, a)
	}
	return err
}

// localWait is how long an IPv6 address may take to become local. It takes longer than a moment only while the
// kernel is too busy to add an address anyway.
const localWait = time.Second

// awaitLocal returns when the kernel accepts packets to a new IPv6 address, which it arranges in the background. A client
// that heard of the address before that would lose its packets.
func awaitLocal(device int, a netip.Addr) {
	for end := time.Now().Add(localWait); time.Now().Before(end); time.Sleep(time.Millisecond) {
		routes, err := netlink.RouteGetWithOptions(a.AsSlice(), &netlink.RouteGetOptions{IifIndex: device})
		if err == nil && len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL {
			return
		}
	}
}

func removeAddr(device int, a netip.Addr) error {
	_, err := addrRequest(unix.RTM_DELADDR, 0, device, a).Execute(unix.NETLINK_ROUTE, 0)
	return err
}

func addrRequest(kind, flags, device int, a netip.Addr) *rtnl.NetlinkRequest {
	head := rtnl.NewIfAddrmsg(rtnl.GetIPFamily(a.AsSlice()))
	head.Index, head.Prefixlen = uint32(device), uint8(a.BitLen())
	req := rtnl.NewNetlinkRequest(kind, flags|unix.NLM_F_ACK)
	req.AddData(head)
	req.AddData(rtnl.NewRtAttr(unix.IFA_LOCAL, a.AsSlice()))
	req.AddData(rtnl.NewRtAttr(unix.IFA_ADDRESS, a.AsSlice()))
	return req
}
