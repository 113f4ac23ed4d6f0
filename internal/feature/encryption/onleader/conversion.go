// Package onleader rotates the keys of encrypted networks, and takes the steps in which networks and clusters turn
// encryption on or off.
//
// The steps are in Raft, so a new leader goes on where the last one was. A step is due when every node has reported that
// it has completed the one before. That includes nodes that are down: their kernels may still send.
package onleader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// interval is the time between two steps, at least. Packets that are on their way arrive in it.
	interval = 500 * time.Millisecond
	// maxWaits limits the reasons that are kept of a node, and returned for a step. maxWait limits the bytes of one.
	maxWaits = 20
	maxWait  = 1024
)

// Steps knows how far the nodes are.
type Steps struct {
	h *leader.Host

	mu    sync.Mutex
	nodes map[string]progress // by ID
}

// progress is what a node has reported last.
type progress struct {
	applied uint64
	waits   map[string]string // by network ID; "" is the cluster
	rest    string            // for all others, if there were too many
}

var _ interface {
	leader.Hearer
	leader.Runner
} = (*Steps)(nil)

// NewSteps returns Steps that know of no node.
func NewSteps(h *leader.Host) *Steps { return &Steps{h: h, nodes: map[string]progress{}} }

// Hear takes from a node's report the index of the assignment that it has applied, and the steps that are incomplete.
func (s *Steps) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	p := progress{applied: r.GetApplied()}
	for id, why := range r.GetEncryptingWaits() {
		if why = leader.Clip(why, maxWait); len(p.waits) == maxWaits || len(id) > spec.IDLen {
			p.rest = why
			continue
		}
		if p.waits == nil {
			p.waits = map[string]string{}
		}
		p.waits[id] = why
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[n.ID] = p
}

// Network returns what the next step of a network waits for; nothing if it has none, or if that is due.
func (s *Steps) Network(st *state.State, n spec.Network) []string {
	if !n.Changes() {
		return nil
	}
	if held(n, st.Encryption()) {
		return s.Cluster(st)
	}
	return s.waits(st, stepOf(n))
}

// step is the step that a network or the cluster is in.
type step struct {
	network string // ID; "" is the cluster
	name    string
	index   uint64
	trial   string // see spec.Network.Trial
	level   int    // that nodes need
}

func stepOf(n spec.Network) step {
	out := step{network: n.ID, name: cmp.Or(n.Encrypting, n.Decrypting), index: n.Version, trial: n.Trial()}
	if n.Decrypting != "" {
		out.level = levels.V1_2
	}
	return out
}

func stepOfCluster(e spec.Encryption) step {
	out := step{name: cmp.Or(e.Encrypting(), e.Off), index: e.AllVersion, trial: e.Trial()}
	if e.Planned || e.Off != "" {
		out.level = levels.V1_2
	}
	return out
}

// isFirst reports whether a step is the first of its direction.
func isFirst(on, off string) bool { return on == spec.EncryptAccept || off == spec.DecryptTry }

// held reports whether a network takes its first step together with the cluster.
func held(n spec.Network, e spec.Encryption) bool {
	return isFirst(e.All, e.Off) && n.Encrypting == e.All && n.Decrypting == e.Off
}

// Cluster is Network for the cluster. Its first step waits for all networks, so that all can still be cancelled.
func (s *Steps) Cluster(st *state.State) []string {
	e := st.Encryption()
	if !e.Changes() {
		return nil
	}
	if out := s.waits(st, stepOfCluster(e)); len(out) > 0 {
		return out
	}
	for _, n := range st.Conversions().Networks() {
		if out := s.waits(st, stepOf(n)); len(out) > 0 && (!isFirst(e.All, e.Off) || held(n, e)) {
			return out
		}
	}
	if lagging := st.Conversions().Lagging(); len(lagging) > 0 {
		return []string{"these networks have further steps: " + spec.Few(lagging)}
	}
	return nil
}

// waits returns which nodes haven't completed a step, and why.
func (s *Steps) waits(st *state.State, at step) (out []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	needsKeys := at.trial == spec.TrialNetwork.ID
	for _, n := range st.Nodes() {
		p, unable := s.nodes[n.ID], st.Conversions().Unable(at.network, n)
		_, hasKey := spec.ToPeerKeys(n.EncryptionKeys).Of(st.Encryption().Use)
		lacksKey := n.Encrypts && !hasKey && !spec.InMesh(n.Addr)
		switch why := cmp.Or(p.waits[at.network], p.rest); {
		case len(out) == maxWaits:
			return out
		case n.Status != spec.NodeReady:
			out = append(out, fmt.Sprintf("node %s is down: start it, or remove it with %s", n.Name, advice.RemoveDownNode.For(n.Name)))
		case n.Level < at.level:
			out = append(out, fmt.Sprintf("node %s runs a version below feature level %d: upgrade shoal there", n.Name, at.level))
		case unable != "" && needsKeys:
			out = append(out, unable)
		case p.applied < at.index:
			out = append(out, fmt.Sprintf("node %s hasn't applied the step %s yet", n.Name, at.name))
		case why != "":
			out = append(out, fmt.Sprintf("node %s: %s", n.Name, why))
		case needsKeys && lacksKey:
			out = append(out, fmt.Sprintf("node %s has no key yet", n.Name))
		}
	}
	return out
}

// due returns the steps that can be taken now.
func (s *Steps) due(st *state.State) (out []*state.Convert) {
	e := st.Encryption()
	if !e.Converts && !e.Planned {
		return nil
	}
	if e.Changes() && len(s.Cluster(st)) == 0 {
		out = append(out, &state.Convert{Step: e.AllVersion, Now: time.Now().UnixMilli()})
	}
	for _, n := range st.Conversions().Networks() {
		if !held(n, e) && len(s.Network(st, n)) == 0 {
			out = append(out, &state.Convert{Network: n.ID, Step: n.Version})
		}
	}
	return out
}

// Lead takes the steps until ctx ends.
func (s *Steps) Lead(ctx context.Context) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		clear(s.nodes)
	}()
	for sleep.Beat(ctx, interval) {
		var due []*state.Convert
		s.h.Read(func(st *state.State) { due = s.due(st) })
		for _, c := range due {
			if _, err := s.h.Propose(ctx, state.Command{Convert: c}); err != nil && ctx.Err() == nil {
				s.h.Log.Warn("can't take the next step that turns encryption on or off; retrying", "network", c.Network, "error", err)
			}
		}
	}
}

// EncryptNetwork begins the steps that turn a network's encryption on or off.
func (s *Steps) EncryptNetwork(ctx context.Context, req *shoalv1.EncryptNetworkRequest) (*shoalv1.EncryptNetworkResponse, error) {
	if req.GetRef() == "" {
		return nil, leader.Invalid(errors.New("the network is missing: give its name or ID"))
	}
	cmd := &state.Convert{Network: req.GetRef(), Cancel: req.GetCancel(), Now: time.Now().UnixMilli()}
	res, err := s.h.Propose(ctx, state.Command{Convert: cmd})
	if err != nil {
		return nil, err
	}
	out := &shoalv1.EncryptNetworkResponse{}
	if res.Network != nil { // the result of a repeated call has none
		out.Network = api.Network(*res.Network)
	}
	return out, nil
}

// EncryptCluster is EncryptNetwork for all overlay networks, also those created later.
func (s *Steps) EncryptCluster(ctx context.Context, req *shoalv1.EncryptClusterRequest) (*shoalv1.EncryptClusterResponse, error) {
	_, err := s.h.Propose(ctx, state.Command{Convert: &state.Convert{Cancel: req.GetCancel(), Now: time.Now().UnixMilli()}})
	return &shoalv1.EncryptClusterResponse{}, err
}
