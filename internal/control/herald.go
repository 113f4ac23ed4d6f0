package control

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// leaderHeader has a new leader's control address, in its request for peer.LeaderPath.
const leaderHeader = "Shoal-Leader"

const (
	// heraldTime is how long a new leader calls nodes. By then they have given up on the old leader themselves.
	heraldTime  = 30 * time.Second
	heraldCalls = 32 // at a time
)

// A herald tells nodes who the new leader is. They are patient with the old one, so they take seconds to look for
// another. In a large cluster the herald calls only the nodes whose assignments change meanwhile, so that these come first.
type herald struct {
	host       *leader.Host
	peer       *peer.Peer
	self       string // ID
	addr       string // the leader's control address
	since      uint64 // index at which the term began
	largeAbove int
}

var _ interface {
	leader.Beginner
	leader.Runner
} = (*herald)(nil)

// Begin notes the index at which the term begins.
func (h *herald) Begin(uint64) { h.host.Read(func(s *state.State) { h.since = s.Index() }) }

// Lead calls each such node once. It ends after heraldTime, or with ctx.
func (h *herald) Lead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, heraldTime)
	defer cancel()
	var calls errgroup.Group
	calls.SetLimit(heraldCalls)
	defer func() { _ = calls.Wait() }()
	called := map[string]bool{h.self: true}
	for sleep.For(ctx, planEvery) {
		changed := h.host.Changed()
		var due []spec.Node
		h.host.Read(func(s *state.State) {
			large := s.Large(h.largeAbove)
			due = s.NodesWhere(func(n *spec.Node) bool {
				return !called[n.ID] && n.Status == spec.NodeReady && (!large && n.Version <= h.since || large && s.UrgentIndex(n.ID) > h.since)
			})
		})
		for _, n := range due {
			called[n.ID] = true
			// A manager's reports follow Raft at once, but its stream stays with the old leader.
			if ctx.Err() != nil || n.Role != spec.RoleManager && h.host.Reports.Told(n.ID) {
				continue
			}
			calls.Go(func() error {
				if err := h.call(ctx, n); err != nil {
					h.host.Log.Debug("can't tell a node of the new leader", "node", n.Name, "error", err)
				}
				return nil
			})
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

func (h *herald) call(ctx context.Context, n spec.Node) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.ID+peer.LeaderPath, nil)
	if err != nil {
		return err
	}
	req.Header.Set(leaderHeader, h.addr)
	req.Close = true
	client := h.peer.NodesBy(func(string) (string, error) { return string(raftAddress(n)), nil })
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("it answered %s", resp.Status)
	}
	return nil
}
