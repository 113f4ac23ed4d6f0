package server

import (
	"cmp"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

const (
	maxFailures = 5      // in a row, before a replica is left out
	maxClients  = 100000 // that a service with affinity remembers
)

// visit is a client's last request to a service with affinity.
type visit struct {
	member *member
	at     time.Time
}

// demand is what a request asks of the balancer.
type demand struct {
	client  netip.Addr
	port    uint16
	replica string // the digest of the one that the client had before; empty: any
	lot     int    // below 100; the canary gets those below its share
}

// choice is the replica for one attempt.
type choice struct {
	*member
	addr    netip.AddrPort
	former  netip.AddrPort // is tried if addr refuses; see wire.Replica
	last    bool           // no other replica is left to try
	vacancy vacancy        // if member is nil
}

// vacancy tells a request whether to wait for a replica.
type vacancy struct {
	changed <-chan struct{} // nil: no replica is to come
	since   time.Time       // as in service.vacant
}

// The rank of a replica is the sum of its drawbacks. A request goes to a replica with the lowest rank, so a drawback
// that all replicas have doesn't count.
const (
	rankSpare        = 1 << iota // it has no weight
	rankOut                      // it keeps failing
	rankOtherVersion             // it would spoil the canary's share
	rankUnusable
)

// pick selects a replica that wasn't tried yet, and counts the request as active there. The member is nil if there is
// no such replica.
func (s *service) pick(d demand, tried []*member, now time.Time) choice {
	s.mu.Lock()
	defer s.mu.Unlock()
	canary := s.forCanary(d, tried)
	var room [16]*member
	var m, away *member // the client's own replica; the same while it is left out
	best, lowest, usable := room[:0], rankUnusable-1, 0
	for _, o := range s.members {
		if o.Draining || slices.Contains(tried, o) || !o.Addrs[d.port].IsValid() {
			continue
		}
		usable++
		rank := o.rank(canary, now)
		if rank < lowest {
			best, lowest = append(best[:0], o), rank
		} else if rank == lowest {
			best = append(best, o)
		}
		// A client keeps its replica, unless that fails or its version is to get nothing.
		if o.digest == d.replica && rank&rankOut == 0 && (rank&rankOtherVersion == 0 || s.canary%100 != 0) {
			m = o
		} else if rank&rankOut != 0 && (o.digest == d.replica || s.remembered(d.client, []*member{o}, now) != nil) {
			away = o
		}
	}
	if usable == 0 {
		return choice{vacancy: s.vacancy()}
	}
	if m == nil {
		m = s.remembered(d.client, best, now)
	}
	if m == nil && away != nil { // one stand-in until it returns
		m = slices.MaxFunc(best, func(a, b *member) int { return cmp.Compare(fraction(d.client, a.Task), fraction(d.client, b.Task)) })
	}
	if m == nil {
		m = s.choose(d.client, best)
	}
	if s.clients != nil {
		s.clients.Add(d.client, visit{cmp.Or(away, m), now})
	}
	m.active.Add(1)
	c := choice{member: m, addr: m.Addrs[d.port], last: usable == 1}
	if former, ok := m.Former[d.port]; ok && !slices.Contains(m.answers, d.port) {
		c.former = m.Addrs[former]
	}
	return c
}

// awaits reports whether a replica, by its digest, has failed lately, and is still expected to serve.
func (s *service) awaits(digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.members, func(m *member) bool { return m.digest == digest && !m.Draining && m.failures > 0 })
}

func (s *service) vacancy() vacancy {
	if s.removed || !s.now.Load().Wanted {
		return vacancy{}
	}
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return vacancy{s.changed, s.vacant}
}

// moved notes that a replica answers at a route's new port, so the former one is no longer used.
func (s *service) moved(m *member, port uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(m.answers, port) {
		m.answers = append(m.answers, port)
	}
}

// leftOut reports whether a replica keeps failing, or keeps all requests waiting. When its time is over, it gets one
// request at a time until one succeeds.
func (m *member) leftOut(now time.Time) bool {
	return m.failures == maxFailures && (now.Before(m.outUntil) || m.busy()) ||
		m.waiting.Load() >= maxFailures && now.Sub(time.Unix(0, m.answered.Load())) > time.Second
}

func (m *member) rank(canary bool, now time.Time) (rank int) {
	if m.Weight <= 0 {
		rank += rankSpare
	}
	if m.leftOut(now) {
		rank += rankOut
	}
	if m.Canary != canary {
		rank += rankOtherVersion
	}
	return rank
}

// byAddress reports whether a client's address chooses its replica, and so its version.
func byAddress(mode string, affinity time.Duration) bool {
	return mode == spec.BalanceHash || affinity > 0
}

// forCanary reports whether a request belongs to the canary's share.
func (s *service) forCanary(d demand, tried []*member) bool {
	switch {
	case s.canary == 0:
		return false
	case len(tried) > 0:
		return tried[0].Canary
	case byAddress(s.mode, s.affinity):
		return fraction(d.client, s.id)*100 < float64(s.canary)
	}
	return d.lot < s.canary
}

// remembered returns the replica that a client has affinity to, if that is a candidate.
func (s *service) remembered(client netip.Addr, candidates []*member, now time.Time) *member {
	if s.clients == nil {
		return nil
	}
	if v, ok := s.clients.Peek(client); ok && now.Sub(v.at) < s.affinity && slices.Contains(candidates, v.member) {
		return v.member
	}
	return nil
}

// choose selects one of the candidates by the service's mode and their weights.
func (s *service) choose(client netip.Addr, candidates []*member) *member {
	// In each mode, the candidate with the highest score wins. Round robin breaks ties.
	var best *member
	highest, total := math.Inf(-1), 0
	for _, m := range candidates {
		weight, score := max(m.Weight, 1), 0.0
		m.credit += weight
		total += weight
		switch s.mode {
		case spec.BalanceRandom:
			score = -rand.ExpFloat64() / float64(weight)
		case spec.BalanceHash: // rendezvous hashing: the same on all nodes
			score = math.Log(fraction(client, m.Task)) / float64(weight)
		case spec.BalanceLeastConn:
			score = -float64(m.active.Load()) / float64(weight)
		}
		if best == nil || score > highest || score == highest && m.credit > best.credit {
			best, highest = m, score
		}
	}
	best.credit -= total
	if s.mode != "" && s.mode != spec.BalanceTurn {
		// These modes pass over a replica for long, which must not earn it a series of requests.
		for _, m := range candidates {
			m.credit = min(max(m.credit, -total), total)
		}
	}
	return best
}

// fraction hashes a client and a name to a number above 0 and below 1.
func fraction(client netip.Addr, name string) float64 {
	h, addr := fnv.New64a(), client.As16()
	h.Write(addr[:])
	h.Write([]byte(name))
	// FNV mixes the last bytes poorly, so its result only seeds a generator.
	return (float64(rand.NewPCG(h.Sum64(), h.Sum64()).Uint64()>>12) + 0.5) / (1 << 52)
}

// judge notes how many failures a request counts for; 0: it succeeded. A replica that keeps failing is left out for
// some time. After that, its next failure leaves it out again.
func (s *service) judge(m *member, failures int, out time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if failures == 0 {
		m.failures, m.outUntil = 0, time.Time{}
	} else if m.failures = min(m.failures+failures, maxFailures); m.failures == maxFailures {
		m.outUntil = time.Now().Add(out)
	}
}
