package evidence

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

const (
	// BrokenAfter is how long all connections of a way must fail before doctor warns.
	BrokenAfter = 30 * time.Second
	// triedFor is how much of that time the clients' attempts must span.
	triedFor = 24 * time.Second

	scanPorts   = 4  // of one server, at which a client fails
	scanTargets = 10 // pairs of a server and a port, in one subnet
	maxBanned   = 8  // clients that may be all the visitors of a port
)

// Fault is some ways on which all connections fail.
type Fault struct {
	Ways       []Way // the first tells most
	Since      time.Time
	OneReplica bool // the other replicas work
}

// Faults returns the ways on which all connections have failed for BrokenAfter, the oldest first. It leaves out scans, and
// banned clients beside others that succeed.
func (r *Record) Faults(s Scene, now time.Time) (out []Fault) {
	scans := r.scans(now)
	var left []Way
	for _, w := range r.ways {
		if r.failing(w) && now.Sub(w.tried) <= pause && !scans[w.Ends] && s.matters(w) {
			left = append(left, *w)
		}
	}
	// From the widest scope to the narrowest, so that a fault is reported once.
	for _, by := range []struct{ client, replica bool }{{false, false}, {false, true}, {true, false}} {
		groups := map[scope][]Way{}
		for _, w := range left {
			key := w.Ends.scope(by.client && w.Ends.Kind == FromTask, by.replica)
			groups[key] = append(groups[key], w)
		}
		left = nil
		for key, ways := range groups {
			if f, ok := r.fault(key, ways, now); ok {
				out = append(out, f)
			} else {
				left = append(left, ways...)
			}
		}
	}
	// Without the tap, a busy node knows less of the same connections.
	all := slices.Clone(out)
	out = slices.DeleteFunc(out, func(f Fault) bool {
		e := f.Ways[0].Ends
		return e.From == UnknownNode && slices.ContainsFunc(all, func(g Fault) bool {
			o := g.Ways[0].Ends
			return o.From != UnknownNode && o.Source == e.Source && o.Destination == e.Destination
		})
	})
	slices.SortFunc(out, func(a, b Fault) int { return a.Since.Compare(b.Since) })
	return out
}

// fault reports whether the failing ways of a scope have had no success beside them for long enough.
func (r *Record) fault(key scope, ways []Way, now time.Time) (Fault, bool) {
	slices.SortFunc(ways, func(a, b Way) int {
		return cmp.Or(cmp.Compare(len(b.Last.Way), len(a.Last.Way)), b.tried.Compare(a.tried))
	})
	oldest := slices.MinFunc(ways, func(a, b Way) int { return a.since.Compare(b.since) })
	since := later(oldest.since, r.good[key].beyond(ways[0].Last))
	var tried time.Time
	attempts := 0
	for _, w := range ways {
		tried = later(tried, w.tried)
		attempts += w.series
		if w.Last.Stage <= FirstAnswer && w.Last.Tried.Sub(w.Last.Since) > triedFor {
			attempts += w.Last.Copies // one client that has never given up
		}
	}
	// A success beside the failures shows that the way works. On a busy node the next successes aren't seen.
	blind := since.After(oldest.since) && oldest.Last.Way.first().Kind != Tracked && r.Tapped-r.good[key].tapAt < proof
	broken := now.Sub(since) >= BrokenAfter && tried.Sub(since) >= triedFor && attempts >= 3 && r.proven(&oldest) && !blind
	return Fault{Ways: ways, Since: since, OneReplica: key.replica != ""}, broken && !r.banned(ways, since, now)
}

// matters reports whether this node should warn if a way keeps failing.
func (s Scene) matters(w *Way) bool {
	e, o := w.Ends, w.Last
	end, peer := s.end(e, o)
	_, exists := s.View.Service(e.Service)
	switch {
	case e.Service != "" && !exists, e.Kind == FromTask && e.ClientTask == "":
		return false
	case e.From == UnknownNode && e.Kind == FromOutside && o.Way.first().Peer.IsValid(): // anybody can send that
		return false
	case end == EndRefused && peer.ID != "": // the other node knows why
		return false
	case e.Kind == FromOutside && e.From != "" && (end == EndLeft || end == EndUnknown) && o.Stage == FirstAnswer && o.Tried.Equal(o.Since):
		return false // the client hasn't asked again, and may be forged
	case e.Kind == FromOutside && o.Way.has(SYN) && o.Way.first().Notes&Bare != 0: // a scanner
		return false
	case e.Kind == FromOutside && o.Way.first().Kind == Tracked && w.series < 2: // conntrack can't tell a scanner
		return false
	case e.Kind == FromOutside && end == EndRefused && o.Stage == Request && (o.Rejection.Place.Kind == InTask || e.Destination == Proxy):
		// Programs reset strangers that talk nonsense.
		return false
	case e.Service == "" && e.ServerTask == "" && e.Server.Addr().Is6() && o.Rejection != nil && o.Rejection.Code == NoRoute:
		return false // clients try IPv6 where the node has none
	}
	return true
}

// banned reports whether the host turns away a few clients, while it serves others at other ports.
func (r *Record) banned(ways []Way, since, now time.Time) bool {
	clients := map[netip.Addr]bool{}
	for _, w := range ways {
		at := w.Last.Lost.last()
		if w.Ends.Kind != FromOutside || w.Ends.From != "" || at.Kind != Dropped || at.Place.Kind != InHost {
			return false
		}
		clients[w.Ends.Client] = true
	}
	others := false
	for key, s := range r.good {
		// A success ages only while the node would see the next one.
		old := now.Sub(s.last()) > BrokenAfter && (r.Tapped == 0 || r.Tapped-s.tapAt > BrokenAfter)
		if key.kind != FromOutside || !key.client.IsValid() || old {
			continue
		}
		if clients[key.client] && key.from == "" && s.last().After(since) {
			return false // the client is welcome at another port
		}
		others = others || !clients[key.client]
	}
	return others && len(clients) <= maxBanned
}

// scans returns the ways of clients that try many ports of a server, or of a subnet. A way that has
// passed data is no part of a scan, and nor is one to a published port. A mere answer says less: scanners get those too.
func (r *Record) scans(now time.Time) map[Ends]bool {
	type target struct {
		client netip.Addr
		server string
		subnet netip.Prefix
	}
	targets := func(e Ends) (server, subnet target) {
		prefix, _ := e.Asked.Addr().Prefix(e.Asked.Addr().BitLen() - 8) // the length is valid
		return target{client: e.Client, server: e.Destination}, target{client: e.Client, subnet: prefix}
	}
	tried := map[target]map[any]bool{}
	note := func(t target, what any) {
		if tried[t] == nil {
			tried[t] = map[any]bool{}
		}
		tried[t][what] = true
	}
	var suspects []Ends
	for e, w := range r.ways {
		published := e.Kind == FromOutside && w.Last.Way.last().Place.Kind != InTask
		if w.Last.Stage == FirstPacket && now.Sub(w.tried) <= 2*pause && e.Kind != FromProxy && !published &&
			!r.good[e.scope(false, false)].used {
			server, subnet := targets(e)
			note(server, e.Port())
			note(subnet, e.scope(false, false))
			suspects = append(suspects, e)
		}
	}
	out := map[Ends]bool{}
	for _, e := range suspects {
		server, subnet := targets(e)
		out[e] = len(tried[server]) >= scanPorts || len(tried[subnet]) >= scanTargets
	}
	return out
}
