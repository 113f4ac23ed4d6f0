// Package dnschallenge answers the DNS challenges of ACME (RFC 8555, section 8.4). It has a provider set a TXT record,
// waits until the zone's name servers have it, and has it removed.
package dnschallenge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	ttl        = 60 // seconds
	spreadTime = 2 * time.Minute
	askEvery   = time.Second
	removeTime = 20 * time.Second
	maxAliases = 8
)

// record is a TXT record. Its name and its zone end with a dot.
type record struct{ zone, name, value string }

// provider changes the records of zones. It leaves other records of the same name alone.
type provider interface {
	add(context.Context, record) error
	remove(context.Context, record) error
}

// Solver answers challenges with one provider.
type Solver struct {
	provider provider
	server   string // HOST:PORT; empty: the machine's resolver
}

// New returns the Solver for a cluster's settings. secret has the provider's credentials, and command is the program of
// the provider spec.DNSCommand.
func New(settings spec.Issuer, secret []byte, command string) (s *Solver, err error) {
	s = &Solver{server: settings.DNSServer}
	if _, _, err := net.SplitHostPort(s.server); err != nil && s.server != "" {
		s.server = net.JoinHostPort(strings.Trim(s.server, "[]"), "53")
	}
	switch settings.DNSProvider {
	case spec.DNSRFC2136:
		s.provider, err = newUpdater(s.server, secret)
	case spec.DNSCloudflare:
		s.provider, err = newCloudflare(secret)
	default:
		if s.provider = (program{command, secret}); command == "" {
			return nil, errors.New("the leader's agent has no --dns-command: start the agents of all managers with one")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("secret %s: %w", settings.DNSSecret, err)
	}
	return s, nil
}

// Present publishes a value at a name, or at the name that a CNAME record leads to. It returns the function that
// removes the record.
func (s *Solver) Present(ctx context.Context, name, value string) (remove func() error, err error) {
	r := record{name: dns.Fqdn(name), value: value}
	if err := s.locate(ctx, &r); err != nil {
		return nil, fmt.Errorf("can't find the zone of %s: %w", name, err)
	}
	if err := s.provider.add(ctx, r); err != nil {
		return nil, fmt.Errorf("can't add the record %s: %w", r.name, err)
	}
	remove = func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTime)
		defer cancel()
		return s.provider.remove(ctx, r)
	}
	if err := s.await(ctx, r); err != nil {
		return nil, errors.Join(err, remove())
	}
	return remove, nil
}

func (s *Solver) resolver() (string, error) {
	if s.server != "" {
		return s.server, nil
	}
	c, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil || len(c.Servers) == 0 {
		return "", errors.New("the leader has no resolver: name one with --dns-server")
	}
	return net.JoinHostPort(c.Servers[0], c.Port), nil
}

// ask returns those records of a type that a server has for a name.
func ask[T dns.RR](ctx context.Context, server, name string, kind uint16) (found []T, _ error) {
	q := new(dns.Msg).SetQuestion(name, kind).SetEdns0(dns.DefaultMsgSize, false)
	answer, _, err := new(dns.Client).ExchangeContext(ctx, q, server)
	if err == nil && answer.Truncated {
		answer, _, err = (&dns.Client{Net: "tcp"}).ExchangeContext(ctx, q, server)
	}
	if err != nil {
		return nil, err
	}
	for _, rr := range answer.Answer {
		if is, ok := rr.(T); ok && strings.EqualFold(rr.Header().Name, name) {
			found = append(found, is)
		}
	}
	return found, nil
}

// locate follows the aliases of a record's name, and sets its zone.
func (s *Solver) locate(ctx context.Context, r *record) error {
	server, err := s.resolver()
	if err != nil {
		return err
	}
	for range maxAliases {
		aliases, err := ask[*dns.CNAME](ctx, server, r.name, dns.TypeCNAME)
		if err != nil {
			return err
		}
		// A wildcard's alias answers for any name, and ends when the record exists.
		wild, _ := ask[*dns.CNAME](ctx, server, "_shoal"+r.name, dns.TypeCNAME)
		if len(aliases) == 0 || len(wild) > 0 && wild[0].Target == aliases[0].Target {
			break
		}
		r.name = aliases[0].Target
	}
	for _, start := range dns.Split(r.name) {
		if soa, err := ask[*dns.SOA](ctx, server, r.name[start:], dns.TypeSOA); err != nil || len(soa) > 0 {
			r.zone = r.name[start:]
			return err
		}
	}
	return fmt.Errorf("%s knows none: check --dns-server", server)
}

// await waits until all of the zone's name servers that answer have a record. If none answers, the resolver decides.
func (s *Solver) await(ctx context.Context, r record) error {
	ctx, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()
	resolver, err := s.resolver()
	if err != nil {
		return err
	}
	lacking, answered := nameServers(ctx, resolver, r.zone), false
	for {
		lacking = slices.DeleteFunc(lacking, func(server string) bool {
			all, err := ask[*dns.TXT](ctx, server, r.name, dns.TypeTXT)
			answered = answered || err == nil
			return err != nil && ctx.Err() == nil && server != resolver ||
				slices.ContainsFunc(all, func(t *dns.TXT) bool { return strings.Join(t.Txt, "") == r.value })
		})
		switch {
		case len(lacking) == 0 && answered:
			return nil
		case len(lacking) == 0:
			lacking = []string{resolver}
		case !sleep.For(ctx, askEvery):
			return fmt.Errorf("the record %s hasn't reached %s: if the zone has an inner view, name a public resolver "+
				"with --dns-server", r.name, lacking[0])
		}
	}
}

// nameServers returns the IPv4 addresses of a zone's name servers, with the resolver's port.
func nameServers(ctx context.Context, resolver, zone string) (servers []string) {
	_, port, _ := net.SplitHostPort(resolver)
	names, _ := ask[*dns.NS](ctx, resolver, zone, dns.TypeNS) // without any, the resolver is asked
	for _, ns := range names {
		if addrs, _ := ask[*dns.A](ctx, resolver, ns.Ns, dns.TypeA); len(addrs) > 0 {
			servers = append(servers, net.JoinHostPort(addrs[0].A.String(), port))
		}
	}
	return servers
}
