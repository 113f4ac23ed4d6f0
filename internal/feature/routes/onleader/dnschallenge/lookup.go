package dnschallenge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/shoalnet/shoal/spec"
)

const (
	maxAliases = 8
	tries      = 3 // of a question that gets no answer
)

func withPort(server string) string {
	if _, _, err := net.SplitHostPort(server); err != nil {
		return net.JoinHostPort(strings.Trim(server, "[]"), "53")
	}
	return server
}

func resolversOf(settings spec.Issuer) (servers []string) {
	if settings.DNSResolver != "" {
		return []string{withPort(settings.DNSResolver)}
	}
	if settings.DNSServer != "" {
		servers = []string{withPort(settings.DNSServer)}
	}
	if c, err := dns.ClientConfigFromFile("/etc/resolv.conf"); err == nil {
		for _, server := range c.Servers {
			servers = append(servers, withPort(server))
		}
	}
	return servers
}

// errUnknown is an answer that says nothing about the name.
var errUnknown = errors.New("it doesn't answer for that name")

// ask sends one question.
func (s *Solver) ask(ctx context.Context, server, name string, kind uint16) (*dns.Msg, error) {
	q := new(dns.Msg).SetQuestion(name, kind).SetEdns0(dns.DefaultMsgSize, false)
	m, _, err := (&dns.Client{Timeout: s.times.answer}).ExchangeContext(ctx, q, server)
	if err == nil && m.Truncated {
		m, _, err = (&dns.Client{Net: "tcp", Timeout: s.times.answer}).ExchangeContext(ctx, q, server)
	}
	switch {
	case err != nil:
		return nil, err
	case m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeNameError:
		return nil, fmt.Errorf("%w (%s)", errUnknown, dns.RcodeToString[m.Rcode])
	case len(m.Answer) == 0 && !m.Authoritative && !m.RecursionAvailable && len(recordsOf[*dns.NS](m.Ns, "")) > 0:
		return nil, errUnknown // it refers to other servers
	}
	return m, nil
}

// recordsOf returns the records of a type that a name has, or any name for "".
func recordsOf[T dns.RR](all []dns.RR, name string) (found []T) {
	for _, rr := range all {
		if is, ok := rr.(T); ok && (name == "" || strings.EqualFold(rr.Header().Name, name)) {
			found = append(found, is)
		}
	}
	return found
}

// resolve returns the answer of the first resolver that has one, and that resolver.
func (s *Solver) resolve(ctx context.Context, name string, kind uint16) (_ *dns.Msg, server string, first error) {
	for _, server := range s.resolvers {
		m, err := s.ask(ctx, server, name, kind)
		for try := 1; try < tries && errors.Is(err, os.ErrDeadlineExceeded); try++ {
			m, err = s.ask(ctx, server, name, kind)
		}
		if err == nil {
			return m, server, nil
		}
		first = cmp.Or(first, fmt.Errorf("%s: %w", server, err))
	}
	return &dns.Msg{}, "", cmp.Or(first, errors.New("the leader has no resolver"))
}

// locate follows the aliases of a record's name, and sets its zone.
func (s *Solver) locate(ctx context.Context, r *record) error {
	alias := func(name string) (target string, err error) {
		m, _, err := s.resolve(ctx, name, dns.TypeCNAME)
		if found := recordsOf[*dns.CNAME](m.Answer, name); len(found) > 0 {
			target = found[0].Target
		}
		return target, err
	}
	const advice = "check that it exists, or name a resolver with --dns-resolver"
	for range maxAliases {
		target, err := alias(r.name)
		if err != nil {
			return fmt.Errorf("%w: %s", err, advice)
		}
		if target == "" {
			break
		}
		// A wildcard's alias answers for any name, and ends when the record exists.
		if wild, _ := alias("_shoal" + r.name); wild == target {
			break
		}
		r.name = target
	}
	for _, start := range dns.Split(r.name) {
		m, _, err := s.resolve(ctx, r.name[start:], dns.TypeSOA)
		if err != nil && !errors.Is(err, errUnknown) { // an alias that leads nowhere is unknown
			return fmt.Errorf("%w: %s", err, advice)
		}
		if r.zone = r.name[start:]; len(recordsOf[*dns.SOA](m.Answer, r.zone)) > 0 {
			return nil
		}
	}
	return errors.New("no resolver knows one: " + advice)
}

// nameServers returns the addresses of a zone's name servers. Those that the zone's own server tells get its port.
func (s *Solver) nameServers(ctx context.Context, zone string) (servers []string) {
	names, _, _ := s.resolve(ctx, zone, dns.TypeNS) // without any, the resolvers are asked for the record
	for _, ns := range recordsOf[*dns.NS](names.Answer, zone) {
		for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
			m, by, _ := s.resolve(ctx, ns.Ns, kind)
			_, port, _ := net.SplitHostPort(by)
			if !m.Authoritative && by != s.primary {
				port = s.port
			}
			for _, rr := range m.Answer {
				if rr.Header().Rrtype == kind {
					servers = append(servers, net.JoinHostPort(dns.Field(rr, 1), port))
				}
			}
		}
	}
	slices.Sort(servers)
	return slices.Compact(servers)
}
