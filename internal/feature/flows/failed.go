package flows

import (
	"cmp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/evidence"
)

// WithFailed adds to rows the failed connections that the nodes, by their IDs, have told.
func WithFailed(c Cluster, rows []Row, told map[string][]*shoalv1.SeenWay) []Row {
	names := map[string]string{}
	for _, n := range c.Networks {
		names[n.GetId()] = n.GetName()
	}
	for _, t := range c.Tasks {
		if c.ByTask {
			names[t.GetId()] = strings.TrimSuffix(t.GetName(), "."+t.GetId())
		}
	}
	// Both nodes of a connection may see it fail, so each side has its own sum.
	type sum struct {
		first, second uint64
		best          *shoalv1.SeenWay
		broken        bool
	}
	sums := map[Row]sum{}
	for _, ways := range told {
		for _, w := range ways {
			e := w.GetLast().GetEnds()
			key := Row{Source: cmp.Or(names[e.GetClientTask()], e.GetSource()), Destination: cmp.Or(names[e.GetServerTask()], e.GetDestination()),
				Port: e.GetPort(), Protocol: e.GetProtocol(), Network: cmp.Or(names[e.GetNetwork()], e.GetNetwork(), "host")}
			s := sums[key]
			if e.GetFrom() == "" {
				s.first += w.GetFailed()
			} else {
				s.second += w.GetFailed()
			}
			if s.best == nil || tellsMore(w, s.best) {
				s.best = w
			}
			s.broken = s.broken || w.GetBroken()
			sums[key] = s
		}
	}
	fill := func(r Row, s sum) Row {
		r.Failed, r.Failing, r.Failure = max(s.first, s.second), s.broken, s.best.GetLast().GetVerdict()
		return r
	}
	out := make([]Row, 0, len(rows))
	for _, r := range rows {
		key := Row{Source: r.Source, Destination: r.Destination, Port: r.Port, Protocol: r.Protocol, Network: r.Network}
		out = append(out, fill(r, sums[key]))
		delete(sums, key)
	}
	for key, s := range sums {
		out = append(out, fill(key, s))
	}
	slices.SortFunc(out, byNames)
	return out
}

// tellsMore prefers a way that still fails, then a node that hasn't passed the packet on, and then the later failure.
func tellsMore(a, b *shoalv1.SeenWay) bool {
	final := func(w *shoalv1.SeenWay) bool {
		return w.GetLast().GetPeer() == "" && w.GetLast().GetEnd() != evidence.EndUnknown
	}
	switch {
	case a.GetFailing() != b.GetFailing():
		return a.GetFailing()
	case final(a) != final(b):
		return final(a)
	}
	return a.GetFailedAgoMs() < b.GetFailedAgoMs()
}
