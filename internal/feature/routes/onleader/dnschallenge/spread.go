package dnschallenge

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// times are the waits of a Solver.
type times struct {
	answer time.Duration // for one answer
	pause  time.Duration // between two rounds of questions
	spread time.Duration // for all name servers to have a record
	blind  time.Duration // for a record, if nobody can tell whether it has arrived
}

var usualTimes = times{answer: 2 * time.Second, pause: time.Second, spread: 2 * time.Minute, blind: 30 * time.Second}

// watched is a name server that isn't known to have the record.
type watched struct {
	addr     string
	answered bool
	misses   int
	has      bool
}

func (r record) isIn(m *dns.Msg) bool {
	return slices.ContainsFunc(recordsOf[*dns.TXT](m.Answer, r.name), func(t *dns.TXT) bool { return strings.Join(t.Txt, "") == r.value })
}

// await waits until a CA would find a record. It waits for each name server that has ever answered.
func (s *Solver) await(ctx context.Context, r record) error {
	if s.wait > 0 {
		sleep.For(ctx, s.wait)
		return ctx.Err()
	}
	began := time.Now()
	var lacking []*watched
	for _, addr := range s.nameServers(ctx, r.zone) {
		lacking = append(lacking, &watched{addr: addr})
	}
	known, answered := len(lacking) > 0, false
	for {
		var round sync.WaitGroup
		for _, w := range lacking {
			round.Go(func() { s.look(ctx, w, r) })
		}
		round.Wait()
		lacking = slices.DeleteFunc(lacking, func(w *watched) bool {
			answered = answered || w.answered
			return w.has || !w.answered && w.misses >= tries
		})
		switch {
		case len(lacking) == 0 && answered:
			return nil
		case len(lacking) == 0:
			return s.awaitResolver(ctx, r, began, known)
		case time.Since(began) > s.times.spread || !sleep.For(ctx, s.times.pause):
			return fmt.Errorf("the record %s hasn't reached the name server %s: if the zone has an inner view, name a public "+
				"resolver with --dns-resolver; if its servers are slow, set --dns-wait", r.name, lacking[0].addr)
		}
	}
}

func (s *Solver) look(ctx context.Context, w *watched, r record) {
	switch m, err := s.ask(ctx, w.addr, r.name, dns.TypeTXT); {
	case err == nil && r.isIn(m):
		w.has, w.answered = true, true
	case err == nil && (m.Authoritative || !m.RecursionAvailable): // otherwise a firewall has led the question to a cache
		w.answered = true
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, errUnknown):
		w.misses++
	default: // no route, or a closed port
		w.misses = tries
	}
}

// awaitResolver is await for a leader that reaches no name server. A resolver may keep an earlier "no such name" for hours
// (RFC 2308), so its denial proves nothing, and the CA is asked in the end. If the zone has name servers, neither does
// the word of its primary.
func (s *Solver) awaitResolver(ctx context.Context, r record, began time.Time, hasServers bool) error {
	for limit := s.times.spread; time.Since(began) < limit && ctx.Err() == nil; sleep.For(ctx, s.times.pause) {
		m, by, _ := s.resolve(ctx, r.name, dns.TypeTXT)
		if r.isIn(m) && (by != s.primary || !hasServers) {
			break
		}
		kept := recordsOf[*dns.SOA](m.Ns, "")
		if by == s.primary || len(kept) > 0 && !m.Authoritative && time.Duration(kept[0].Hdr.Ttl)*time.Second > limit {
			limit = s.times.blind
		}
	}
	return ctx.Err()
}
