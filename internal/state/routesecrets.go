package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Logins tells which secrets hold the users of routes with basic auth, or their client CAs.
type Logins struct{ x *routing }

// Logins returns a view that is valid as long as the state may be read.
func (s *State) Logins() Logins { return Logins{&s.routing} }

// Hosts returns the sorted hosts that have users or client CAs in the secret of a name.
func (l Logins) Hosts(secret string) []string { return slices.Sorted(maps.Keys(l.x.logins[secret])) }

// Of returns the sorted names of the secrets that a host needs.
func (l Logins) Of(host string) []string {
	if h := l.x.hosts[host]; h != nil && len(h.logins) > 0 {
		return slices.Sorted(maps.Keys(h.logins))
	}
	return nil
}

// hostsOf returns the hosts whose certificate or users are in a version of a secret or config.
func (x *routing) hostsOf(b *spec.Blob) []string {
	if b.Kind != spec.KindSecret || b.Superseded {
		return nil
	}
	return append(slices.Sorted(maps.Keys(x.secrets[b.Name])), Logins{x}.Hosts(b.Name)...)
}

// use says what routes need a version of a secret for, and what to change; or returns "".
func (x *routing) use(b *spec.Blob, p ProxySettings) string {
	switch {
	case b.Kind != spec.KindSecret || b.Superseded:
	case x.secrets[b.Name] != nil:
		return "as the certificate of " + list("host", slices.Sorted(maps.Keys(x.secrets[b.Name]))) + ": change the routes"
	case x.logins[b.Name] != nil:
		return "for the basic auth or the client certificates of " + list("host", Logins{x}.Hosts(b.Name)) + ": change the routes"
	case b.Name == p.Issuer.DNSSecret || b.Name == p.Issuer.EABSecret:
		return "for ordering certificates: change that with 'shoal route config'"
	}
	return ""
}
