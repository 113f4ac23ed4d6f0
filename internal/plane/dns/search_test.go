package dns

import (
	"net"
	"testing"

	mdns "github.com/miekg/dns"
)

var searching = &Asker{Networks: []string{"netA"}, Search: []string{"Example.com."}}

func TestSearched(t *testing.T) {
	z := NewZone(sample(), ZoneOptions{})
	for name, want := range map[string]bool{
		"WEB.example.com.": true, "tasks.web.example.com.": true, "host.shoal.internal.example.com.": true,
		"web.example.org.": false, "secret.example.com.": false, "example.com.": false,
	} {
		if got := z.searched(searching, name); got != want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// TestSearchWithALateResolver: the query ends before the resolver answers, and a later query gets that answer.
func TestSearchWithALateResolver(t *testing.T) {
	release := make(chan struct{})
	s, addr := serving(t, by(upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		select {
		case <-release:
		case <-t.Context().Done():
		}
		m := new(mdns.Msg).SetReply(r)
		m.Answer = []mdns.RR{&mdns.AAAA{Hdr: header(r.Question[0].Name, mdns.TypeAAAA), AAAA: net.ParseIP("2001:db8::1")}}
		_ = w.WriteMsg(m)
	})), searching)
	s.SetZone(NewZone(sample(), ZoneOptions{}))
	if r := ask(t, addr, "udp", "web.example.com", mdns.TypeAAAA); r.Rcode != mdns.RcodeSuccess || len(r.Answer)+len(r.Ns) > 0 {
		t.Errorf("while the resolver is silent: %v", r)
	}
	close(release)
	for range 20 {
		if len(ask(t, addr, "udp", "web.example.com", mdns.TypeAAAA).Answer) == 1 {
			return
		}
	}
	t.Error("the resolver's answer never arrives")
}
