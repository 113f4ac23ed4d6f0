package onnode

import (
	"context"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	maxWaiting  = 1000 // entries; half of them may be refusals
	sendTimeout = 30 * time.Second
	sendPause   = 50 * time.Millisecond
	retryPause  = time.Second
)

// recorder has the entries that the leader doesn't have yet. Root's calls don't wait for the managers.
type recorder struct {
	wake chan struct{} // size 1

	mu      sync.Mutex
	waiting []*shoalv1.AuditEntry
	dropped int
}

// record queues an entry. A node in no cluster has no audit log.
func (g *Gate) record(e spec.AuditEntry) {
	if self := g.cfg.Self(); self.Cluster.ID == "" || self.Solo {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) >= maxWaiting || e.Result == spec.AuditRefused && len(g.waiting) >= maxWaiting/2 {
		g.dropped++
		return
	}
	g.waiting = append(g.waiting, api.AuditEntry(e.Clipped()))
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

func (g *Gate) refuse(a access.Actor, action, object string, err error) {
	g.record(refusal(a, action, object, err))
}

func refusal(a access.Actor, action, object string, err error) spec.AuditEntry {
	e, _ := access.Entry(a, "", nil)
	e.Action, e.Object = action, object
	e.Result, e.Reason = access.Outcome(err)
	return e
}

// refuseKey records a key that is no user's, once a minute for each source: anybody can make such a key.
func (g *Gate) refuseKey(a access.Actor, err error) {
	a.Name = "unknown"
	e := refusal(a, "login", "key "+a.Key[:min(len(a.Key), spec.IDLen)], err)
	e.ID = access.DeriveID(a.Source, e.At/time.Minute.Milliseconds())
	g.record(e)
}

// Run sends the entries to the leader until ctx ends.
func (g *Gate) Run(ctx context.Context) {
	defer g.socket.CloseIdleConnections()
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
		}
		for !g.send(ctx) {
			if !sleep.For(ctx, retryPause) {
				return
			}
		}
		sleep.For(ctx, sendPause)
	}
}

// send returns false if the entries have to be sent again.
func (g *Gate) send(ctx context.Context) bool {
	g.mu.Lock()
	entries, dropped := slices.Clone(g.waiting), g.dropped
	g.dropped = 0
	g.mu.Unlock()
	if dropped > 0 {
		g.cfg.Log.Warn("the audit log misses entries of this node, because too many were waiting", "entries", dropped)
	}
	if len(entries) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	req := &shoalv1.RecordAuditRequest{Node: g.cfg.Self().NodeID, Entries: entries}
	_, err := g.managers.RecordAudit(ctx, req)
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeResourceExhausted, connect.CodeCanceled:
		return false
	}
	g.mu.Lock() // sent, or refused for good, as by a leader without an audit log
	defer g.mu.Unlock()
	g.waiting = slices.Delete(g.waiting, 0, len(entries))
	return true
}
