// Package onleader turns the mesh on, lets nodes join it, and keeps what they report of their ways. They repeat that in
// each report, so the leader has it only in memory.
package onleader

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	maxWays = 64  // of a node
	maxText = 400 // bytes
	// life is how long a report counts. Nodes of a large cluster report several times in that time.
	life = 30 * time.Second
	// maxEntrances is how many nodes a machine outside of the cluster is told of.
	maxEntrances = 16
)

// Board has the last report of each node.
type Board struct {
	h *leader.Host

	mu      sync.Mutex
	reports map[string]report // by node ID
	swept   time.Time
}

var _ leader.Hearer = (*Board)(nil)

// New returns an empty Board.
func New(h *leader.Host) *Board { return &Board{h: h} }

type report struct {
	ways  []*shoalv1.Way
	waits string
	at    time.Time
}

// Hear takes a node's report.
func (b *Board) Hear(_ spec.Node, r *shoalv1.ReportRequest) {
	if r.GetMesh() == nil && r.GetMeshWaits() == "" && len(r.GetWays()) == 0 {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.reports, r.GetNode())
		return
	}
	now := report{waits: clip(r.GetMeshWaits()), at: time.Now()}
	for _, w := range r.GetWays()[:min(len(r.GetWays()), maxWays)] {
		now.ways = append(now.ways, &shoalv1.Way{
			Node: clip(w.GetNode()), Kind: clip(w.GetKind()), Via: clip(w.GetVia()), Addr: clip(w.GetAddr()),
			RttUs: w.GetRttUs(), Mtu: w.GetMtu(), Loss: w.GetLoss(), Why: clip(w.GetWhy()),
		})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.reports == nil {
		b.reports = map[string]report{}
	}
	if b.reports[r.GetNode()] = now; time.Since(b.swept) > life {
		b.swept = now.at
		for id, old := range b.reports {
			if time.Since(old.at) > life {
				delete(b.reports, id)
			}
		}
	}
}

func clip(s string) string { return leader.Clip(s, maxText) }

func (b *Board) of(n spec.Node) report {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.reports[n.ID]; n.Status == spec.NodeReady && time.Since(r.at) < life {
		return r
	}
	return report{}
}

// Of returns a node's ways, which the caller must not change.
func (b *Board) Of(n spec.Node) []*shoalv1.Way { return b.of(n).ways }

// Outside returns the nodes that aren't in the mesh yet.
func (b *Board) Outside(nodes []spec.Node) (out []*shoalv1.EnableMeshResponse_Outside) {
	for _, n := range nodes {
		if spec.InMesh(n.Addr) {
			continue
		}
		why := b.of(n).waits
		if n.Status != spec.NodeReady {
			why = "it is " + n.Status
		}
		out = append(out, &shoalv1.EnableMeshResponse_Outside{Node: n.Name, Why: why})
	}
	return out
}

// Relays returns the relays that a new node should know: the first few in the order in which nodes choose their homes.
func Relays(nodes []spec.Node) []spec.Node {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n spec.Node) bool {
		return n.Mesh == nil || !n.Mesh.Relay || len(n.Mesh.Endpoints) == 0 || n.Status != spec.NodeReady
	})
	slices.SortFunc(nodes, func(a, b spec.Node) int { return rank(a) - rank(b) })
	return nodes[:min(len(nodes), maxEntrances)]
}

// IsHome reports whether a node is one of the relays that new nodes are told of.
func IsHome(st *state.State, n spec.Node) bool {
	isRelay := func(n *spec.Node) bool { return n.Mesh != nil && n.Mesh.Relay }
	if !isRelay(&n) {
		return false
	}
	ahead := 0
	st.NodesWhere(func(o *spec.Node) bool {
		if isRelay(o) && o.Status == spec.NodeReady && rank(*o) < rank(n) {
			ahead++
		}
		return false
	})
	return ahead < maxEntrances
}

// rank is smaller for the relays that nodes prefer as their homes.
func rank(n spec.Node) int {
	if slices.ContainsFunc(n.Mesh.Endpoints, func(a netip.AddrPort) bool { return spec.PublicAddr(a.Addr()) }) {
		return n.Number
	}
	return spec.MaxNodes + n.Number
}

// Entrances returns the addresses at which a machine outside of the cluster may reach a manager. A relay that is a worker
// passes such connections on, so it stands in for managers behind a NAT.
func Entrances(nodes []spec.Node) (out []string) {
	var hidden []string
	for _, n := range nodes {
		switch {
		case n.Role != spec.RoleManager:
		case !spec.InMesh(n.Addr) || n.Mesh == nil || len(n.Mesh.Endpoints) == 0:
			out = append(out, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String())
		case n.Mesh.Relay:
			out = append(out, n.Mesh.Endpoints[0].String())
		default:
			hidden = append(hidden, n.Mesh.Endpoints[0].String())
		}
	}
	const enough = 3
	for _, n := range Relays(nodes) {
		if len(hidden) > 0 && len(out) < enough && n.Role != spec.RoleManager {
			out = append(out, n.Mesh.Endpoints[0].String())
		}
	}
	return append(out, hidden...)
}
