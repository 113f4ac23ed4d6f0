package dns

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"

	mdns "github.com/miekg/dns"
)

// outside answers a question about a name outside of the cluster. An IPv6 address that the node
// has no route to is left out: the task has an address and a route of its own, so its programs
// would try that one first, and some try no other. Who validates answers gets them whole.
func (s *Server) outside(ctx context.Context, up *upstreams, req *mdns.Msg) (*mdns.Msg, int) {
	if up.undescribed {
		return s.whenDescribed(ctx, up.who, req)
	}
	if up.empty != nil {
		return s.domainRecords(ctx, up, req)
	}
	if up.beside != nil {
		if m := cmp.Or(s.beside(ctx, up.beside, req), up.otherwise); m != nil {
			return s.orExtraHost(up.beside, req, m), fromUpstream
		}
	}
	m, source := s.resolve(ctx, up, req)
	if m.Rcode != mdns.RcodeSuccess {
		return s.orExtraHost(up.who.asker(), req, m), source
	}
	o := req.IsEdns0()
	if req.Question[0].Qtype != mdns.TypeAAAA || req.CheckingDisabled || o != nil && o.Do() {
		return m, source
	}
	if a := up.who.asker(); a == nil || !a.IPv6 {
		return m, source
	}
	m.Answer = slices.DeleteFunc(m.Answer, func(rr mdns.RR) bool {
		a, ok := rr.(*mdns.AAAA)
		if !ok {
			return false
		}
		addr, ok := netip.AddrFromSlice(a.AAAA)
		return ok && !s.cfg.Reachable(addr.Unmap())
	})
	return m, source
}

// routed tells whether this machine has a route to an address. No packet is sent for that.
func routed(addr netip.Addr) bool {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, 53)))
	if err != nil {
		return false
	}
	return c.Close() == nil
}
