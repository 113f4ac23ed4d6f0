package nl

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Route is a route of any table.
type Route struct {
	RouteFields
	message []byte // for Delete
}

// RouteFields are what Shoal tells routes apart by.
type RouteFields struct {
	Dst      netip.Prefix
	Via, Src netip.Addr
	Dev      int // index; 0: none, or several
	Table    int
	Metric   int
	MTU      int
	Type     uint8 // RTN_…
	Protocol uint8

	Onlink, MTULocked bool
	Multipath         bool
	Selects           bool // it is only for some sources, or a type of service
}

// parseRoute reads an rtmsg with its attributes (rtnetlink(7)). It skips what the kernel has cached for a destination.
func parseRoute(m []byte) (r Route, ok bool) {
	if len(m) < unix.SizeofRtMsg || m[0] != unix.AF_INET && m[0] != unix.AF_INET6 || u32(m[8:])&unix.RTM_F_CLONED != 0 {
		return r, false
	}
	r = Route{RouteFields{Table: int(m[4]), Protocol: m[5], Type: m[7], Selects: m[2]|m[3] != 0,
		Onlink: u32(m[8:])&unix.RTNH_F_ONLINK != 0}, m}
	dst := netip.IPv4Unspecified()
	if m[0] == unix.AF_INET6 {
		dst = netip.IPv6Unspecified()
	}
	eachAttr(m[unix.SizeofRtMsg:], func(typ uint16, v []byte) {
		switch typ {
		case unix.RTA_DST:
			dst, _ = netip.AddrFromSlice(v)
		case unix.RTA_GATEWAY:
			r.Via, _ = netip.AddrFromSlice(v)
		case unix.RTA_PREFSRC:
			r.Src, _ = netip.AddrFromSlice(v)
		case unix.RTA_OIF:
			r.Dev = int(u32(v))
		case unix.RTA_TABLE:
			r.Table = int(u32(v))
		case unix.RTA_PRIORITY:
			r.Metric = int(u32(v))
		case unix.RTA_MULTIPATH:
			r.Multipath = true
		case unix.RTA_METRICS:
			r.MTU, r.MTULocked = int(u32(attrBytes(v, unix.RTAX_MTU))), u32(attrBytes(v, unix.RTAX_LOCK))&(1<<unix.RTAX_MTU) != 0
		}
	})
	r.Dst = netip.PrefixFrom(dst, int(m[1]))
	return r, r.Dst.IsValid()
}

// RouteFilter selects routes. A field that is 0 selects all.
type RouteFilter struct {
	Dev      int
	Protocol uint8
}

// ListRoutes lists routes of all tables in the namespace of the calling thread. Those for which brief returns true
// take less memory, and can't be deleted by [Route.Delete].
func ListRoutes(f RouteFilter, brief func(*RouteFields) bool) (all []Route, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		req := make([]byte, unix.SizeofRtMsg)
		if req[0], req[5] = family, f.Protocol; f.Dev != 0 {
			req = appendAttr(req, unix.RTA_OIF, binary.NativeEndian.AppendUint32(nil, uint32(f.Dev)))
		}
		all, err = Dump(func() ([]Route, error) {
			out := all
			err := request(unix.RTM_GETROUTE, unix.NLM_F_DUMP, req, func(m []byte) {
				r, ok := parseRoute(m)
				if !ok || m[0] != family || f.Dev != 0 && r.Dev != f.Dev || f.Protocol != 0 && r.Protocol != f.Protocol {
					return
				}
				out = append(out, Route{RouteFields: r.RouteFields})
				if last := &out[len(out)-1]; brief == nil || !brief(&last.RouteFields) {
					last.message = bytes.Clone(m)
				}
			})
			if errors.Is(err, unix.ENODEV) || lacksFamily(err) {
				return all, nil
			}
			return out, err
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Delete deletes the route in the namespace of the calling thread.
func (r Route) Delete() error {
	return request(unix.RTM_DELROUTE, unix.NLM_F_ACK, r.message, func([]byte) {})
}
