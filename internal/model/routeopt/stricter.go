package routeopt

import (
	"net/netip"
	"slices"
)

// Stricter returns the names of those guards that both options have, and that keep out a request which the other ones admit.
func (o Options) Stricter(other Options) (names []string) {
	admitted := func(p netip.Prefix) bool {
		return slices.ContainsFunc(o.Allow, func(q netip.Prefix) bool { return q.Bits() <= p.Bits() && q.Contains(p.Addr()) })
	}
	for _, guard := range []struct {
		name           string
		both, stricter bool
	}{
		{"address", min(len(o.Addresses), len(other.Addresses)) > 0, !subset(other.Addresses, o.Addresses)},
		{"allow", len(o.Allow) > 0, slices.ContainsFunc(other.Allow, func(p netip.Prefix) bool { return !admitted(p) })},
		{"client-ca", len(o.ClientCAs) > 0, !subset(other.ClientCAs, o.ClientCAs)},
		{"reject-encoded", len(other.RejectEncoded) > 0, !subset(o.RejectEncoded, other.RejectEncoded)},
		{"rate", min(o.Rate.Count, other.Rate.Count) > 0, o.Rate.perSecond() < other.Rate.perSecond()},
		{"basic-auth", o.BasicAuth != "" && other.BasicAuth != "", o.BasicAuth != other.BasicAuth},
		{"forward-auth", o.ForwardAuth != "" && other.ForwardAuth != "", o.ForwardAuth != other.ForwardAuth},
		{"max-body", o.MaxBody > 0, o.MaxBody < other.MaxBody},
	} {
		if guard.both && guard.stricter {
			names = append(names, guard.name)
		}
	}
	return names
}

func (r Rate) perSecond() float64 { return float64(r.Count) / max(r.Per, 1).Seconds() }

func subset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}
