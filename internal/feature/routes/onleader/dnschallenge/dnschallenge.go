// Package dnschallenge answers the DNS challenges of ACME (RFC 8555, section 8.4). It has a provider set a TXT record,
// waits until the zone's name servers have it, and has it removed.
//
// lego and certmagic have code for the zone and the wait, too. Theirs takes one list of resolvers for all names, asks name
// servers only at port 53, and can't tell a server that is out of reach from one that lags.
package dnschallenge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miekg/dns"

	"github.com/shoalnet/shoal/spec"
)

const (
	ttl        = 60 // seconds
	removeTime = 20 * time.Second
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
	provider  provider
	resolvers []string      // HOST:PORT, in the order in which they are asked
	primary   string        // the one among them that takes the updates; empty: none
	wait      time.Duration // spec.Issuer.DNSWait
	times     times
	port      string // of name servers
}

// New returns the Solver for a cluster's settings. secret has the provider's credentials, and command is the program of
// the provider spec.DNSCommand.
func New(settings spec.Issuer, secret []byte, command string) (s *Solver, err error) {
	s = &Solver{resolvers: resolversOf(settings), wait: settings.DNSWait, times: usualTimes, port: "53"}
	switch settings.DNSProvider {
	case spec.DNSRFC2136:
		s.primary = withPort(settings.DNSServer)
		s.provider, err = newUpdater(s.primary, secret)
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
