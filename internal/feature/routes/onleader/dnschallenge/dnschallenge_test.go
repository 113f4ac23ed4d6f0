package dnschallenge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

const challenge = "_acme-challenge.shop.test."

// zones has name servers at several loopback addresses and one port, and is their provider.
type zones struct {
	*testing.T
	port  string
	mu    sync.Mutex
	added []record
}

func (z *zones) add(_ context.Context, r record) error {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.added = append(z.added, r)
	return nil
}

func (z *zones) remove(context.Context, record) error { return nil }

// nameServer describes how a server answers.
type nameServer struct {
	zones   string // that it has, with spaces between them; empty: it is a resolver
	records []string
	// txt tells what the nth question for the challenge gets: y the record, n none, - no answer. The last one repeats.
	txt   string
	asked int
}

func (z *zones) start(last int, n *nameServer) string {
	c, err := net.ListenPacket("udp", fmt.Sprintf("127.0.53.%d:%s", last, z.port))
	if err != nil {
		z.Fatal(err)
	}
	_, z.port, _ = net.SplitHostPort(c.LocalAddr().String())
	started := make(chan struct{})
	srv := &dns.Server{PacketConn: c, NotifyStartedFunc: func() { close(started) }, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		if m := z.answer(n, q); m != nil {
			_ = w.WriteMsg(m)
		}
	})}
	go func() { _ = srv.ActivateAndServe() }()
	<-started
	z.Cleanup(func() { _ = srv.Shutdown() })
	return c.LocalAddr().String()
}

func (z *zones) answer(n *nameServer, q *dns.Msg) *dns.Msg {
	z.mu.Lock()
	defer z.mu.Unlock()
	m, name, records := new(dns.Msg).SetReply(q), q.Question[0].Name, n.records
	for zone := range strings.FieldsSeq(n.zones) {
		m.Authoritative = m.Authoritative || dns.IsSubDomain(zone, name)
	}
	if m.RecursionAvailable = n.zones == ""; !m.Authoritative && !m.RecursionAvailable {
		return m.SetRcode(q, dns.RcodeRefused)
	}
	if q.Question[0].Qtype == dns.TypeTXT {
		n.asked++
		switch n.txt[min(n.asked, len(n.txt))-1] {
		case '-':
			return nil
		case 'y':
			records = []string{name + " TXT value"}
		}
	}
	for _, text := range records {
		rr, _ := dns.NewRR(text)
		if h := rr.Header(); h.Name == name && h.Rrtype == q.Question[0].Qtype {
			m.Answer = append(m.Answer, rr)
		} else if h.Rrtype == dns.TypeSOA {
			m.Ns = append(m.Ns, rr)
		}
	}
	return m
}

func (z *zones) present(wait time.Duration, primary string, resolvers ...string) error {
	s := &Solver{provider: z, primary: primary, resolvers: resolvers, port: z.port, wait: wait,
		times: times{answer: 300 * time.Millisecond, pause: time.Millisecond, spread: time.Minute, blind: 50 * time.Millisecond}}
	ctx, cancel := context.WithTimeout(z.Context(), 30*time.Second)
	defer cancel()
	_, err := s.Present(ctx, challenge, "value")
	return errors.Join(err, ctx.Err())
}

func (z *zones) asked(n *nameServer) int {
	z.mu.Lock()
	defer z.mu.Unlock()
	return n.asked
}

var shop = []string{"shop.test. 1800 SOA ns.provider.test. a. 1 1 1 1 1800", "shop.test. NS ns.provider.test.", "ns.provider.test. A 127.0.53.3"}

func TestSecondariesAreAwaited(t *testing.T) {
	for _, txt := range []string{"nnny", "n-ny", "-nny", "n----y"} {
		t.Run(txt, func(t *testing.T) {
			t.Parallel()
			z, secondary := &zones{T: t, port: "0"}, &nameServer{zones: "shop.test.", txt: txt}
			primary := z.start(1, &nameServer{zones: "shop.test.", records: shop, txt: "y"})
			resolver := z.start(2, &nameServer{records: shop, txt: "n"})
			z.start(3, secondary)
			if err := z.present(0, primary, primary, resolver); err != nil || z.asked(secondary) < len(txt) {
				t.Errorf("after %d questions to the secondary: %v", z.asked(secondary), err)
			}
		})
	}
}

func TestAliasIntoThePrimarysZone(t *testing.T) {
	z := &zones{T: t, port: "0"}
	primary := z.start(1, &nameServer{zones: "acme.test.", txt: "y",
		records: []string{"acme.test. SOA ns.acme.test. a. 1 1 1 1 1", "acme.test. NS ns.acme.test.", "ns.acme.test. A 127.0.53.1"}})
	resolver := z.start(2, &nameServer{records: append([]string{challenge + " CNAME shop.acme.test."}, shop...), txt: "n"})
	if err := z.present(0, primary, primary, resolver); err != nil || z.added[0] != (record{"acme.test.", "shop.acme.test.", "value"}) {
		t.Errorf("%v: %v", z.added, err)
	}
	if err := z.present(0, primary, primary); err == nil || !strings.Contains(err.Error(), "--dns-resolver") {
		t.Errorf("without a resolver: %v", err)
	}
}

// A zone for the challenge alone lets a key change nothing else.
func TestChallengeIsAZoneOfItsOwn(t *testing.T) {
	z := &zones{T: t, port: "0"}
	primary := z.start(1, &nameServer{zones: "shop.test.", txt: "y",
		records: append([]string{challenge + " SOA ns.shop.test. a. 1 1 1 1 1", challenge + " NS ns.shop.test.", "ns.shop.test. A 127.0.53.1"}, shop...)})
	if err := z.present(0, primary, primary); err != nil || z.added[0] != (record{challenge, challenge, "value"}) {
		t.Errorf("%v: %v", z.added, err)
	}
}

func TestOnlyAResolverThatKeepsItsDenial(t *testing.T) {
	z, dropped := &zones{T: t, port: "0"}, &nameServer{zones: "shop.test.", txt: "-"}
	resolver := z.start(2, &nameServer{records: shop, txt: "n"})
	z.start(3, dropped)
	if err := z.present(time.Millisecond, "", resolver); err != nil || z.asked(dropped) > 0 {
		t.Errorf("with a fixed wait: %d questions, %v", z.asked(dropped), err)
	}
	if err := z.present(0, "", resolver); err != nil {
		t.Error(err)
	}
}
