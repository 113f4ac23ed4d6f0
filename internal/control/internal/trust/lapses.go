package trust

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Expiry shuts out a worker that everybody has forgotten, and whoever finds its disk. But a worker is not to blame if
// the whole cluster was off. So the managers renew an expired certificate for a time after they first see it expired.

const (
	// lapseGrace is that time.
	lapseGrace = 7 * 24 * time.Hour
	// lapsesEvery is the time between looks for expired certificates.
	lapsesEvery = time.Minute
)

// nextLapses returns the lapses of the workers at a time. was are those so far. No clock takes a bar back.
func nextLapses(nodes []spec.Node, was []state.Lapse, now int64) (out []state.Lapse) {
	var ran int64 // the last time at which the managers are known to have run
	for i := range nodes {
		ran = max(ran, nodes[i].CertEnd-peer.CertificateLife.Milliseconds())
	}
	grace := lapseGrace.Milliseconds()
	for i := range nodes {
		n := &nodes[i]
		l := state.Lapse{Node: n.ID, CertEnd: n.CertEnd, Seen: now, Barred: ran > n.CertEnd+grace && ran <= now}
		known := slices.IndexFunc(was, func(l state.Lapse) bool { return l.Node == n.ID && l.CertEnd == n.CertEnd })
		if known >= 0 {
			l = was[known]
			l.Seen, l.Barred = min(l.Seen, now), l.Barred || now > l.Seen+grace
		}
		if expired := n.CertEnd > 0 && n.CertEnd < now; expired && n.Role == spec.RoleWorker || known >= 0 && l.Barred {
			out = append(out, l)
		}
	}
	return out
}

// keepLapses stores the lapses until ctx ends.
func (s *Authority) keepLapses(ctx context.Context) {
	for sleep.Beat(ctx, lapsesEvery) {
		if _, err := s.noteLapses(); err != nil && ctx.Err() == nil {
			s.h.Log.Warn("can't store which certificates have expired; retrying", "error", err)
		}
	}
}

// noteLapses stores the lapses of now, and returns them. It must come before each new certificate, which would
// otherwise count as a sign that the managers ran while others expired.
func (s *Authority) noteLapses() ([]state.Lapse, error) {
	s.lapsing.Lock()
	defer s.lapsing.Unlock()
	var was, now []state.Lapse
	s.h.Read(func(st *state.State) {
		if t := st.Trust(); t != nil {
			was = t.Lapses
			now = nextLapses(st.Nodes(), was, time.Now().UnixMilli())
		}
	})
	if slices.Equal(was, now) {
		return now, nil
	}
	// A call's context would give the command that call's ID. Propose bounds the wait.
	_, err := s.h.Propose(context.Background(), state.Command{SetLapses: &state.SetLapses{Lapses: now}})
	return now, err
}

// mayRenew returns why a node gets no new certificate, or nil.
func (s *Authority) mayRenew(n spec.Node) error {
	lapses, err := s.noteLapses()
	if err != nil {
		return err
	}
	barred := slices.ContainsFunc(lapses, func(l state.Lapse) bool { return l.Node == n.ID && l.Barred })
	if barred {
		return connect.NewError(connect.CodePermissionDenied, fmt.Errorf("the certificate of node %s expired at %s, and the managers no longer renew it",
			n.Name, time.UnixMilli(n.CertEnd).UTC().Format(time.RFC3339)))
	}
	return nil
}
