package dns

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
)

// script is a Server whose resolvers a test plays, in virtual time. It notes what they are asked, and what a task gets.
type script struct {
	*Server
	t      *testing.T
	golden *goldentest.File
	asker  Asker
	wg     sync.WaitGroup

	mu    sync.Mutex
	parts []part // of the resolvers 192.0.2.1 and so on
	since time.Time
	log   []string
}

// call is a question at a resolver.
type call struct {
	*mdns.Msg
	tcp  bool
	conn net.Conn
}

// part is what a resolver does with a question. If it is an error, the resolver can't be dialed.
type part any

func (c call) write(b []byte) {
	if c.tcp {
		b = append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...)
	}
	_, _ = c.conn.Write(b) // the server may have given up
}

// reply answers with records in the format of zone files, where @ is the name. SOA and NS records are the authority's.
func (c call) reply(change func(*mdns.Msg), records ...string) {
	m := new(mdns.Msg).SetReply(c.Msg)
	for _, text := range records {
		rr, err := mdns.NewRR(strings.ReplaceAll(text, "@", c.Question[0].Name))
		if err != nil {
			panic(err)
		}
		if t := rr.Header().Rrtype; t == mdns.TypeSOA || t == mdns.TypeNS {
			m.Ns = append(m.Ns, rr)
		} else {
			m.Answer = append(m.Answer, rr)
		}
	}
	if change != nil {
		change(m)
	}
	b, err := m.Pack()
	if err != nil {
		panic(err)
	}
	c.write(b)
}

func gives(records ...string) func(call) { return func(c call) { c.reply(nil, records...) } }

func rcode(code int, records ...string) func(call) {
	return func(c call) { c.reply(func(m *mdns.Msg) { m.Rcode = code }, records...) }
}

func after(d time.Duration, then func(call)) func(call) {
	return func(c call) { time.Sleep(d); then(c) }
}

func mute(call) {}

// scripts runs a test with a function that returns a new script.
func scripts(t *testing.T, test func(fresh func(parts ...part) *script)) {
	golden := goldentest.Open(t)
	bubbletest.Run(t, func(t *testing.T) {
		var all []*script
		defer func() {
			for _, s := range all {
				s.Close()
				s.wg.Wait()
				allFree(t, s.forward.sockets)
				allFree(t, s.forward.turns)
				allFree(t, s.forwards)
			}
		}()
		test(func(parts ...part) *script {
			s := &script{t: t, golden: golden, parts: parts, since: time.Now()}
			var servers []netip.AddrPort
			for i := range parts {
				servers = append(servers, resolverAt(i+1))
			}
			s.Server = NewServer(Config{Dial: s.dial, Upstreams: func() []netip.AddrPort { return servers }, Reachable: func(netip.Addr) bool { return false }})
			s.SetZone(emptyZone)
			all = append(all, s)
			return s
		})
	})
}

func resolverAt(n int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}), 53)
}

func (s *script) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = append(s.log, fmt.Sprintf("%9.3f ", time.Since(s.since).Seconds())+fmt.Sprintf(format, args...))
}

// check compares what was noted since the last check.
func (s *script) check(rule string) *script {
	s.t.Helper()
	s.mu.Lock()
	slices.Sort(s.log)
	s.golden.Check(rule, strings.Join(s.log, "\n"))
	s.mu.Unlock()
	return s.forget()
}

func (s *script) forget() *script {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since, s.log = time.Now(), nil
	return s
}

func (s *script) wait(d time.Duration) *script { time.Sleep(d); return s }

func (s *script) do(f func(*script)) *script { f(s); return s }

// becomes gives the first resolvers other parts.
func (s *script) becomes(parts ...part) *script {
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(s.parts, parts)
	return s
}

func (s *script) dial(_ context.Context, netns, network string, to netip.AddrPort) (net.Conn, error) {
	n := int(to.Addr().As4()[3])
	s.mu.Lock()
	p := s.parts[n-1]
	s.mu.Unlock()
	who := strings.TrimSpace(fmt.Sprint("ask ", n, " by ", network, " ", netns))
	if err, ok := p.(error); ok {
		s.note("%s: %v", who, err)
		return nil, err
	}
	client, server := net.Pipe()
	s.wg.Go(func() {
		defer server.Close()
		b, c := make([]byte, 512), call{new(mdns.Msg), network == "tcp", server}
		size, err := server.Read(b)
		if b = b[:size]; err == nil && c.tcp {
			b = b[2:]
		}
		if err != nil || c.Unpack(b) != nil {
			return
		}
		// The tests' names are long, so a random case is never the one that was typed.
		if q := c.Question[0]; q.Qtype != mdns.TypeA || q.Qclass != mdns.ClassINET {
			who += " for " + mdns.ClassToString[q.Qclass] + " " + mdns.TypeToString[q.Qtype]
		}
		s.note("%s: %s%s", who, flagsOf(c.Msg), map[bool]string{true: " as typed"}[strings.HasSuffix(c.Question[0].Name, longDomain)])
		p.(func(call))(c)
		_, _ = io.Copy(io.Discard, server)
	})
	return client, nil
}

const longDomain = ".abcdefghijklmnopqrstuvwxyz.abcdefghijklmnopqrstuvwxyz."

func flagsOf(m *mdns.Msg) string {
	var out []string
	o := m.IsEdns0()
	for i, set := range []bool{m.Authoritative, m.Truncated, m.RecursionDesired, m.RecursionAvailable, m.AuthenticatedData, m.CheckingDisabled, o != nil && o.Do()} {
		if set {
			out = append(out, strings.Fields("aa tc rd ra ad cd do")[i])
		}
	}
	if o != nil {
		out = append(out, fmt.Sprint("edns=", o.UDPSize()))
	}
	return strings.Join(out, " ")
}

// textOf returns an answer on one line, with its records sorted.
func textOf(m *mdns.Msg) string {
	text := mdns.RcodeToString[m.Rcode] + " " + flagsOf(m)
	for i, section := range [][]mdns.RR{m.Answer, m.Ns, m.Extra} {
		var records []string
		for _, rr := range section {
			switch h := rr.Header(); h.Rrtype {
			case mdns.TypeOPT:
			case mdns.TypeSOA:
				records = append(records, fmt.Sprint(h.Name, " ", h.Ttl, " SOA"))
			default:
				records = append(records, strings.Join(strings.Fields(strings.Replace(rr.String(), "\tIN\t", " ", 1)), " "))
			}
		}
		if slices.Sort(records); len(records) > 5 {
			records = []string{fmt.Sprint(len(records), " records")}
		}
		if records != nil {
			text += []string{": ", "; authority: ", "; additional: "}[i] + strings.Join(records, ", ")
		}
	}
	return strings.ReplaceAll(text, longDomain, "")
}

// question returns a question for an address, after some changes. A name without a last dot gets longDomain.
func question(name string, changes ...func(*mdns.Msg)) *mdns.Msg {
	if !strings.HasSuffix(name, ".") {
		name += longDomain
	}
	m := new(mdns.Msg).SetQuestion(name, mdns.TypeA)
	m.Id = 0x1234
	for _, change := range changes {
		change(m)
	}
	return m
}

func ofType(qtype uint16) func(*mdns.Msg) { return func(m *mdns.Msg) { m.Question[0].Qtype = qtype } }
func edns(do bool) func(*mdns.Msg)        { return func(m *mdns.Msg) { m.SetEdns0(4000, do) } }
func unchecked(m *mdns.Msg)               { m.CheckingDisabled = true }

// ask has the task ask, and notes what it gets.
func (s *script) ask(name string, changes ...func(*mdns.Msg)) *script {
	req, source := question(name, changes...), fromCluster
	m, up := s.answer(&s.asker, req, mdns.RcodeSuccess)
	if up != nil {
		up.who = &asking{func() *Asker { return &s.asker }}
		m, source = s.outside(context.Background(), up, req)
	}
	if !m.Response || m.Id != req.Id || !slices.Equal(m.Question, req.Question) {
		s.t.Errorf("the answer to %s is no answer to that question: %v", name, m)
	}
	s.note("got from %s: %s", sourceNames[source], textOf(m))
	return s
}

// counts notes the metrics that aren't 0, and the failed resolvers.
func (s *script) counts() *script {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(s.Collector())
	families, err := registry.Gather()
	if err != nil {
		s.t.Error(err)
	}
	for _, f := range families {
		if f.GetHelp() == "" {
			s.t.Errorf("%s has no help", f.GetName())
		}
		for _, m := range f.Metric {
			if b := m.GetHistogram().GetBucket(); b != nil && b[0].GetUpperBound() > 0.0001 {
				s.t.Errorf("%s can't tell an answer from memory from a slow one", f.GetName())
			}
			var labels []string
			for _, l := range m.Label {
				labels = append(labels, l.GetValue())
			}
			if n := m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount()); n != 0 {
				s.note("metric %s%v %v", f.GetName(), labels, n)
			}
		}
	}
	for i, r := range s.FailedResolvers() {
		s.note("resolver %d that has failed: %s, %v", i+1, r.Addr, r.Err)
	}
	return s
}
