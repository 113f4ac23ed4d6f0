package dns

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	mdns "github.com/miekg/dns"
)

// TestIPv6WithoutARoute: a task with an IPv6 address hears of outside addresses that the node can
// reach, and of no others.
func TestIPv6WithoutARoute(t *testing.T) {
	u := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		m := new(mdns.Msg).SetReply(r)
		for _, a := range []string{"2001:db8::1", "2001:db8:1::1"} {
			m.Answer = append(m.Answer, &mdns.AAAA{Hdr: mdns.RR_Header{Name: r.Question[0].Name, Rrtype: mdns.TypeAAAA, Class: mdns.ClassINET, Ttl: 300}, AAAA: net.ParseIP(a)})
		}
		_ = w.WriteMsg(m)
	})
	cfg := by(u)
	cfg.Reachable = func(a netip.Addr) bool { return a != netip.MustParseAddr("2001:db8::1") }
	for _, c := range []struct {
		asker Asker
		want  string
	}{
		{Asker{IPv6: true}, "[2001:db8:1::1]"},
		{Asker{}, "[2001:db8::1 2001:db8:1::1]"}, // its own programs have no IPv6 address
	} {
		for _, network := range []string{"udp", "tcp"} {
			_, addr := serving(t, cfg, &c.asker)
			var addrs []net.IP
			for _, rr := range ask(t, addr, network, "example.com", mdns.TypeAAAA).Answer {
				addrs = append(addrs, rr.(*mdns.AAAA).AAAA)
			}
			if got := fmt.Sprint(addrs); got != c.want {
				t.Errorf("%+v by %s: %s, want %s", c.asker, network, got, c.want)
			}
		}
	}
	// A link-local address without its interface has none.
	if !routed(netip.MustParseAddr("127.0.0.1")) || routed(netip.MustParseAddr("fe80::1")) {
		t.Error("the machine's own routes aren't followed")
	}
}
