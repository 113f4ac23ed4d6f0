package dns

import (
	"net/netip"
	"testing"

	mdns "github.com/miekg/dns"
)

func TestExtraHosts(t *testing.T) {
	hosts := map[string][]netip.Addr{"host.docker.internal": addrs("192.0.2.7"), "nas": addrs("192.0.2.8 2001:db8::8"),
		"web": addrs("192.0.2.9"), "real.example": addrs("127.0.0.1")}
	resolver := zoneFile(t, "real.example. A 192.0.2.1")
	refusing := by(upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		_ = w.WriteMsg(new(mdns.Msg).SetRcode(r, mdns.RcodeRefused))
	}))
	for name, c := range map[string]struct {
		cfg   Config
		asker Asker
		real  string
	}{
		"a resolver":          {resolver, Asker{}, "192.0.2.1"},
		"ndots":               {resolver, Asker{NDots: true}, "192.0.2.1"},
		"an internal network": {resolver, Asker{NoForward: true}, "127.0.0.1"},
		"a refusing resolver": {refusing, Asker{}, "127.0.0.1"},
		"no resolver":         {Config{}, Asker{}, "127.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			c.asker.Networks, c.asker.ExtraHosts = []string{"app"}, hosts
			s, addr := serving(t, c.cfg, &c.asker)
			s.SetZone(domainZone())
			expect(t, addr, map[string]string{
				"Host.Docker.Internal A": "NOERROR 192.0.2.7", "host.docker.internal AAAA": "NOERROR",
				"nas A": "NOERROR 192.0.2.8", "nas AAAA": "NOERROR 2001:db8::8",
				// A name that resolves otherwise keeps its answer.
				"web A": "NOERROR 10.0.0.2", "real.example A": "NOERROR " + c.real,
			})
		})
	}
}
