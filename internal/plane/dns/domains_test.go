package dns

import (
	"fmt"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"
)

// zoneFile returns a resolver with these records. It has no other names.
func zoneFile(t *testing.T, records ...string) Config {
	return by(upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		m, q := new(mdns.Msg).SetRcode(r, mdns.RcodeNameError), r.Question[0]
		for _, text := range records {
			rr, err := mdns.NewRR(text)
			if err != nil {
				t.Error(err)
				continue
			}
			if h := rr.Header(); strings.EqualFold(h.Name, q.Name) {
				m.Rcode = mdns.RcodeSuccess
				if h.Rrtype == q.Qtype || h.Rrtype == mdns.TypeCNAME {
					m.Answer = append(m.Answer, rr)
				}
			}
		}
		_ = w.WriteMsg(m)
	}))
}

// expect checks the answers to questions like "web MX": the rcode, and the data of each record.
func expect(t *testing.T, addr string, answers map[string]string) {
	t.Helper()
	for text, want := range answers {
		name, qtype, _ := strings.Cut(text, " ")
		for _, network := range []string{"udp", "tcp"} {
			var got string
			// A busy machine can make the resolver late. A later query gets its answer from the cache.
			for try := 0; try < 10 && got != want; try++ {
				r := ask(t, addr, network, name, mdns.StringToType[qtype])
				got = mdns.RcodeToString[r.Rcode]
				for _, rr := range r.Answer {
					got += " " + strings.TrimPrefix(rr.String(), rr.Header().String())
				}
			}
			if got != want {
				t.Errorf("%s by %s: got %s, want %s", text, network, got, want)
			}
		}
	}
}

func domainZone() *Zone {
	v := newStacks()
	v.service("web", "app", "10.0.0.2", "shop.example", "cdn.example", "inner.example")
	v.task("web.1.a", "n1", "10.0.0.11")
	v.task("mail", "n1", "10.0.0.12").Hostname = "corp.example"
	v.Sort()
	return NewZone(&v.View, ZoneOptions{})
}

func TestADomainKeepsItsOtherRecords(t *testing.T) {
	records := []string{"corp.example. MX 1 mx.example.", `corp.example. TXT "spf"`, "corp.example. A 192.0.2.1",
		"corp.example. AAAA 2001:db8::1", "shop.example. MX 1 mx.example.", `shop.example. CAA 0 issue "ca.example"`,
		"shop.example. HTTPS 1 . ipv4hint=192.0.2.1", "cdn.example. CNAME far.example.",
		"_nosuch._tcp.corp.example. SRV 0 0 1 far.example.", "_80._tcp.shop.example. SRV 0 0 1 far.example."}
	want := map[string]string{
		"corp.example MX": "NOERROR 1 mx.example.", "Corp.Example TXT": `NOERROR "spf"`,
		"shop.example CAA": `NOERROR 0 issue "ca.example"`, "_nosuch._tcp.corp.example SRV": "NOERROR 0 0 1 far.example.",
		// Nothing leads a client past the cluster's addresses.
		"corp.example A": "NOERROR 10.0.0.12", "corp.example AAAA": "NOERROR", "shop.example MX": "NOERROR",
		"shop.example HTTPS": "NOERROR", "cdn.example TXT": "NOERROR", "cdn.example CNAME": "NOERROR",
		"_80._tcp.shop.example SRV": "NOERROR 0 0 80 web.app.shoal.",
		// The name exists, whatever the resolvers say.
		"inner.example TXT": "NOERROR",
	}
	for _, own := range []string{"web", "web.app", "web.1", "web.1.a", "tasks.web", "tasks.shop.example", "shop.example.app"} {
		records = append(records, fmt.Sprintf(`%s. TXT "forwarded"`, own))
		want[own+" TXT"] = "NOERROR"
	}
	s, addr := serving(t, zoneFile(t, records...), &Asker{Task: "id-mail", Networks: []string{"app"}})
	s.SetZone(domainZone())
	expect(t, addr, want)
}

func TestADomainWithoutResolvers(t *testing.T) {
	silent := by(upstream(t, func(mdns.ResponseWriter, *mdns.Msg) {}))
	for _, cfg := range []Config{{}, silent} {
		s, addr := serving(t, cfg, &Asker{Networks: []string{"app"}})
		s.SetZone(domainZone())
		expect(t, addr, map[string]string{"corp.example TXT": "NOERROR"})
	}
	s, addr := serving(t, zoneFile(t, `corp.example. TXT "spf"`), &Asker{Networks: []string{"app"}, NoForward: true})
	s.SetZone(domainZone())
	expect(t, addr, map[string]string{"corp.example TXT": "NOERROR"})
}
