package evidence

import (
	"net/netip"
	"time"
)

// This file finds the failures that are no fault of the node or of its network.

const (
	scanPorts   = 4  // of one server, at which a client fails
	scanTargets = 10 // pairs of a server and a port, in one subnet
	maxBanned   = 8  // clients that may be all the visitors of a port
)

// isNoise reports whether this node should stay quiet even if a way keeps failing.
func (s Scene) isNoise(w *Way) bool {
	e, o := w.Ends, w.Last
	end, peer := s.end(e, o)
	_, serviceExists := s.View.Service(e.Service)
	switch {
	case e.Service != "" && !serviceExists:
		return true
	case e.Kind == FromTask && e.ClientTask == "":
		return true
	case end == EndRefused && peer.ID != "": // the other node knows why
		return true
	case !e.hasKnownServer() && e.Server.Addr().Is6() && o.rejectedFor(NoRoute): // clients try IPv6 where the node has none
		return true
	}
	return e.Kind == FromOutside && (mayBeForged(w, end) || mayBeScanner(w, end))
}

// mayBeForged reports whether the outside client of a failing way may not exist.
func mayBeForged(w *Way, end string) bool {
	o := w.Last
	if w.Ends.From == UnknownNode && o.Opening.first().Peer.IsValid() { // anybody can send VXLAN
		return true
	}
	answerLeft := o.Stage == FirstAnswer && (end == EndLeft || end == EndUnknown)
	askedOnce := o.Tried.Equal(o.Since)
	return w.Ends.From != "" && answerLeft && askedOnce
}

// mayBeScanner reports whether the outside client of a failing way may only be probing.
func mayBeScanner(w *Way, end string) bool {
	o := w.Last
	switch {
	case o.Opening.has(SYN) && o.Opening.first().noted(Bare):
		return true
	case o.Opening.byConntrack() && w.series.failures < 2: // conntrack doesn't show a SYN's options
		return true
	case end == EndRefused && o.Stage == Request: // programs reset strangers that talk nonsense
		return o.Rejection.in(InTask) || w.Ends.Destination == Proxy
	}
	return false
}

// banned reports whether the host turns away a few clients, while it serves others at other ports.
func (r *Record) banned(ways []Way, since, now time.Time) bool {
	turnedAway := map[netip.Addr]bool{}
	for _, w := range ways {
		if !w.Ends.isDirectFromOutside() || !w.Last.Lost.last().is(Dropped, InHost) {
			return false
		}
		turnedAway[w.Ends.Client] = true
	}
	servesOthers := false
	for key, s := range r.successes {
		isVisitor := key.kind == FromOutside && key.client.IsValid()
		switch {
		case !isVisitor || r.isStale(s, now):
		case !turnedAway[key.client]:
			servesOthers = true
		case key.from == "" && s.last().After(since): // the client is welcome at another port
			return false
		}
	}
	return servesOthers && len(turnedAway) <= maxBanned
}

// isStale reports whether a success is too old to count. A success ages only while the node would see the next one.
func (r *Record) isStale(s successes, now time.Time) bool {
	wouldSeeNext := r.Captured == 0 || r.capturedSince(s.capturedAt) > BrokenAfter
	return wouldSeeNext && now.Sub(s.last()) > BrokenAfter
}

// scanTarget is a client with one server, or with one subnet.
type scanTarget struct {
	client netip.Addr
	server string
	subnet netip.Prefix
}

func (e Ends) scanTargets() (ofServer, ofSubnet scanTarget) {
	prefix, _ := e.Asked.Addr().Prefix(e.Asked.Addr().BitLen() - 8) // the length is valid
	return scanTarget{client: e.Client, server: e.Destination}, scanTarget{client: e.Client, subnet: prefix}
}

// scans returns the ways of clients that try many ports of a server, or of a subnet.
func (r *Record) scans(now time.Time) map[Ends]bool {
	tried := map[scanTarget]map[any]bool{}
	note := func(t scanTarget, what any) {
		if tried[t] == nil {
			tried[t] = map[any]bool{}
		}
		tried[t][what] = true
	}
	var probes []Ends
	for e, w := range r.ways {
		if r.mayBeProbe(w, now) {
			ofServer, ofSubnet := e.scanTargets()
			note(ofServer, e.Port())
			note(ofSubnet, e.scope(allClients, allReplicas))
			probes = append(probes, e)
		}
	}
	out := map[Ends]bool{}
	for _, e := range probes {
		ofServer, ofSubnet := e.scanTargets()
		out[e] = len(tried[ofServer]) >= scanPorts || len(tried[ofSubnet]) >= scanTargets
	}
	return out
}

// mayBeProbe reports whether a way can be a part of a scan. One that has passed data can't, and nor can one to a
// published port. A mere answer says less: scanners get those too.
func (r *Record) mayBeProbe(w *Way, now time.Time) bool {
	e := w.Ends
	published := e.Kind == FromOutside && !w.Last.Opening.last().in(InTask)
	if published || e.Kind == FromProxy {
		return false
	}
	unansweredLately := w.Last.Stage == FirstPacket && now.Sub(w.series.last) <= 2*seriesGap
	return unansweredLately && !r.successes[e.scope(allClients, allReplicas)].used
}
