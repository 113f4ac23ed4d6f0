package dns

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/spec"
)

// Programs such as getent ask for a name's IPv6 addresses first. If a service has none, the C library tries each search domain
// before it asks for IPv4. So a silent resolver would delay the cluster's own names. Such a query is still forwarded, because
// web.example.com may be a real host.

// searchPatience is how long these queries wait for the resolvers, for all search domains together.
const searchPatience = 500 * time.Millisecond

// resolve returns the resolvers' answer. If they are late with the IPv6 addresses for one of the cluster's names in a search
// domain, it returns an empty answer. That answer has no SOA record, so nobody caches it.
func (s *Server) resolve(ctx context.Context, up *upstreams, req *mdns.Msg) (*mdns.Msg, int) {
	q := req.Question[0]
	if q.Qtype != mdns.TypeAAAA {
		return s.forward.answer(ctx, up, req)
	}
	// A task with IPv6 could use the answer, so it waits unless the resolvers are known to fail.
	a := up.who.asker()
	if a == nil || !s.Zone().searched(a, q.Name) || a.IPv6 && !s.forward.allFail(up) {
		return s.forward.answer(ctx, up, req)
	}
	short, cancel := context.WithTimeout(ctx, searchPatience/time.Duration(len(a.Search)))
	defer cancel()
	m, source := s.forward.answer(short, up, req)
	if m.Rcode == mdns.RcodeServerFailure && short.Err() != nil {
		m = reply(req)
	}
	return m, source
}

// searched reports whether a name consists of a cluster's name without IPv6 addresses, and one of the asker's search domains.
func (z *Zone) searched(a *Asker, name string) bool {
	return slices.ContainsFunc(a.Search, func(domain string) bool {
		base, ok := strings.CutSuffix(lower(name), "."+lower(mdns.Fqdn(domain)))
		if !ok {
			return false
		}
		targets, exists := z.find(a, base, nil)
		has6 := slices.ContainsFunc(targets, func(t target) bool { return slices.ContainsFunc(t.addrs, netip.Addr.Is6) })
		return exists && !has6 || base == spec.HostName
	})
}

// allFail reports whether each of the resolvers has left its last query unanswered.
func (f *forwarder) allFail(up *upstreams) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !slices.ContainsFunc(up.servers, func(a netip.AddrPort) bool { return f.healthOf(serverKey{up.netns, a}).failed == 0 })
}
