package control

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/internal/reach"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/spec"
)

// This file has what the leader does with a node's addresses and paths.

// twinWait is how long the leader waits for a node at its former address.
const twinWait = 700 * time.Millisecond

// withAddrs returns a node with the addresses of its report.
func withAddrs(n spec.Node, r *shoalv1.ReportRequest, level int) (spec.Node, error) {
	if r.GetAddr() == "" {
		return n, nil
	}
	said, err := api.ToNode(&shoalv1.NodeInfo{Name: n.Name, Addr: r.GetAddr(), ListenAddr: r.GetListenAddr(),
		DataPathAddr: r.GetDataPathAddr()})
	if n.Addr = said.Addr; min(level, int(r.GetLevel())) >= state.LevelPaths {
		n.ListenAddr, n.DataPathAddr = said.ListenAddr, said.DataPathAddr
	}
	if m := api.ToMeshNode(r.GetMesh()); m != nil && level >= spec.LevelMesh && m.Validate() == nil {
		n.Mesh = m
	}
	return n, err
}

// answersAt reports whether a node's agent answers at the address that the managers know.
func answersAt(ctx context.Context, p *peer.Peer, n spec.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, twinWait)
	defer cancel()
	c, err := p.Dial(ctx, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String(), peer.ProtoAPI, peer.IsNode(n.ID))
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}

// runsElsewhere refuses a machine that has the identity of a running node.
func runsElsewhere(n spec.Node) error {
	return rpcerr.New(connect.CodeFailedPrecondition, cause.Wrap(cause.New(cause.RunsElsewhere, cause.Address, n.Addr.String()),
		fmt.Errorf("node %s runs at %s", n.Name, n.Addr)))
}

// pathsOf returns what a report says of the node's data path.
func pathsOf(r *shoalv1.ReportRequest) reach.Report {
	out := reach.Report{Dark: r.GetDarkPeers()}
	for _, f := range bounded(r.GetBroken()) {
		if out.Broken == nil {
			out.Broken = map[string]spec.Cause{}
		}
		out.Broken[f.GetObject()] = cause.Bounded(api.ToCause(f.GetCause()))
	}
	return out
}

// alive returns a function that reports whether a node has reported lately, and answers gossip.
func (m *Manager) alive() func(id string) bool {
	live, limit := m.cfg.Liveness(), m.cfg.Tuning.DownAfter
	m.fsm.read(func(s *state.State) { limit += (ReportPace(s.NodeCount()) - ReportPace(0)) * m.cfg.Tuning.Alive })
	m.mu.Lock()
	defer m.mu.Unlock()
	seen := maps.Clone(m.lastSeen)
	return func(id string) bool {
		// A node whose gossip is blocked still reports. One that has died does neither.
		silent := time.Since(seen[id])
		return silent < limit && (live[id] == spec.PeerAlive || silent < limit*2/5)
	}
}

// pathText returns what lists say of a node's data path, or "". unreached has the names of nodes.
func pathText(st *state.State, n spec.Node, unreached []string, port int) string {
	knowsWhy := func(n spec.Node) bool { return n.CutOff != nil && n.CutOff.Cause.Code != cause.NoPath }
	if knowsWhy(n) && n.Status == spec.NodeReady {
		return cause.Text(n.CutOff.Cause)
	}
	return unreachedText(slices.DeleteFunc(slices.Clone(unreached), func(name string) bool {
		other, err := st.Node(name)
		return err == nil && knowsWhy(other) && len(other.CutOff.Networks) == 0
	}), port)
}

// cutOffFinding returns the finding about a task that other nodes can't reach, or nil.
func cutOffFinding(st *state.State, t spec.Task) *findings.Finding {
	n, _ := st.NodeByID(t.Node)
	if n.CutOff == nil || !t.Live() || !slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool {
		w, err := st.Network(a.Network)
		return err == nil && n.CutOff.Concerns(w)
	}) {
		return nil
	}
	return &findings.Finding{Kind: findings.CutOff, Message: "its node " + cause.Text(n.CutOff.Cause),
		Hint: "run 'shoal doctor' on " + n.Name}
}
