package mesh

import (
	"cmp"
	"time"
)

const (
	// safeSize fits every path of IPv6, and nearly every one of IPv4.
	safeSize = 1200
	// The first rounds of a measurement try the expected size, and the others all sizes.
	hopeRounds = 2
	sizeRounds = 4

	confirmAfter = 2 * time.Second // a smaller size
	growAfter    = time.Minute
)

// usualMTUs are those of PPPoE, tunnels, clouds and mobile networks.
var usualMTUs = []int{1500, 1492, 1480, 1476, 1460, 1450, 1440, 1420, 1400, 1380, 1360, 1340, 1300, 1280, 1200, 1000, 576}

func udpHeaders(v6 bool) int {
	if v6 {
		return 48
	}
	return 28
}

// sizer measures the longest UDP payload of a direct way with padded pings (RFC 8899). It needs no ICMP.
type sizer struct {
	size    int  // 0: unknown
	settled bool // it is the maximum, or two measurements agree on it
	shrunk  bool // packets of that size are lost just now

	round        int // 0: no measurement runs
	hope, best   int
	before       int       // size, when the measurement began
	last, widest time.Time // a round; an attempt at maxPacket
}

func (s *sizer) carries() int {
	if s.shrunk {
		return min(s.size, safeSize)
	}
	return cmp.Or(s.size, safeSize)
}

func (s *sizer) arrived(size int) {
	if s.best = max(s.best, size); size > s.size {
		s.size, s.settled, s.shrunk = size, size == maxPacket, false
	}
}

// measure checks the size of a pair's current way, if the pair has a use for it. It reports whether a measurement runs.
func (e *Engine) measure(p *pair, now time.Time) bool {
	w := p.current
	if !w.works() || !w.addr.IsValid() {
		return false
	}
	s := &w.size
	switch {
	case s.round == 0:
		if !s.begin(p, now) {
			return false
		}
	case s.best >= s.hope:
		s.round, s.settled, s.shrunk = 0, true, false
		return false
	case now.Sub(s.last) < w.patience():
		return true
	case s.round == sizeRounds:
		if s.round, s.shrunk = 0, false; s.best > 0 { // else the way has lost everything, which says nothing of sizes
			s.size, s.settled = s.best, s.best == s.before
		}
		return false
	}
	s.round, s.last = s.round+1, now
	probe := func(size int) { e.sendNote(p, w, note{id: p.expect(w, size, now)}, size, now) }
	if probe(s.hope); s.round > hopeRounds {
		s.shrunk = s.best < s.size
		for _, mtu := range usualMTUs {
			if size := mtu - udpHeaders(w.addr.Addr().Is6()); size < s.hope && size > s.best {
				probe(size)
			}
		}
	}
	return s.round > 1
}

// begin starts a measurement if one is due.
func (s *sizer) begin(p *pair, now time.Time) bool {
	needed := p.long || !p.homeSince.IsZero() || p.isBusy(now) && p.busy.Sub(p.busySince) > time.Second
	switch {
	case needed && s.size < maxPacket && (now.Sub(s.widest) > growAfter || !s.settled && now.Sub(s.last) > confirmAfter):
		s.hope, s.widest = maxPacket, now
	case p.long && s.size > 0 && now.Sub(s.last) >= busyPing:
		s.hope = s.size
	default:
		return false
	}
	s.best, s.before, p.long = 0, s.size, false
	return true
}
