package dns

import (
	"net/netip"
	"slices"
	"testing"

	mdns "github.com/miekg/dns"
)

// A VPN's queries must take its routes. Only the node reaches a resolver on its loopback address.
func TestATaskThatOwnsItsNetworkAsksFromThere(t *testing.T) {
	lan, v6 := netip.MustParseAddrPort("192.0.2.53:53"), netip.MustParseAddrPort("[2001:db8::53]:53")
	stub := netip.MustParseAddrPort("127.0.0.53:53")
	list := func(all ...netip.AddrPort) func() []netip.AddrPort { return func() []netip.AddrPort { return all } }
	for name, c := range map[string]struct {
		owns           bool
		listed, behind func() []netip.AddrPort
		want           upstreams
	}{
		"an ordinary task":  {false, list(lan), list(), upstreams{servers: []netip.AddrPort{lan}}},
		"a VPN":             {true, list(v6, lan), list(), upstreams{servers: []netip.AddrPort{lan}, netns: "task"}},
		"systemd-resolved":  {true, list(stub), list(lan), upstreams{servers: []netip.AddrPort{lan}, netns: "task"}},
		"a local forwarder": {true, list(stub), list(), upstreams{servers: []netip.AddrPort{stub}}},
	} {
		s := NewServer(Config{Upstreams: c.listed})
		s.beyond = beyond(c.listed, c.behind)
		_, got := s.resolvers(&Asker{Netns: "task", OwnNetwork: c.owns}, new(mdns.Msg), new(mdns.Msg))
		if got == nil || got.netns != c.want.netns || !slices.Equal(got.servers, c.want.servers) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
		s.Close()
	}
}
