package onleader

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// holdings is what the nodes last reported of floating addresses. They repeat it in each report, so the leader keeps
// it only in memory.
type holdings struct {
	mu    sync.Mutex
	nodes map[string]map[string]holding // by the IDs of node and address
}

// holding is one node's report of one address.
type holding struct {
	*shoalv1.AddressState
	heard time.Time
	taken time.Time // since when the node has reported that it holds the address
}

func (h *holdings) forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.nodes = nil
}

// A handover is a change in who holds an address.
type handover struct {
	address string // ID
	held    bool
}

// Note keeps a node's report, and returns what the node has taken or released. The first report to a new leader tells
// of no change. differs reports whether anything in the report is new.
func (h *holdings) note(node string, states []*shoalv1.AddressState, now time.Time) (changes []handover, differs bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nodes == nil {
		h.nodes = map[string]map[string]holding{}
	}
	before, reported := h.nodes[node]
	var next map[string]holding
	for _, s := range states[:min(len(states), spec.MaxAddresses)] {
		if s == nil || len(s.GetId()) > leader.MaxWord {
			continue
		}
		s.Why = leader.Clip(s.GetWhy(), leader.MaxFault)
		was := before[s.GetId()]
		is := holding{AddressState: s, heard: now, taken: was.taken}
		if s.GetHeld() != was.GetHeld() {
			is.taken = now
			if reported {
				changes = append(changes, handover{s.GetId(), s.GetHeld()})
			}
		}
		if next == nil {
			next = map[string]holding{}
		}
		next[s.GetId()] = is
	}
	h.nodes[node] = next
	return changes, !maps.EqualFunc(before, next, func(a, b holding) bool {
		return proto.Equal(a.AddressState, b.AddressState)
	})
}

// of returns the reports of an address, by node.
func (h *holdings) of(address string) map[string]holding {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := map[string]holding{}
	for node, reports := range h.nodes {
		if r, ok := reports[address]; ok {
			out[node] = r
		}
	}
	return out
}

// Hear notes what a node reports of floating addresses, and makes events of what it has taken or released.
func (s *Addresses) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	now := time.Now()
	changes, differs := s.holdings.note(n.ID, r.GetAddresses(), now)
	if differs {
		defer s.h.Reports.TellNews()
	}
	for _, c := range changes {
		var a spec.Address
		s.h.Read(func(st *state.State) { a, _ = st.Address(c.address) })
		if a.ID != c.address {
			continue // it was removed
		}
		e := &shoalv1.Event{
			Type: "address", Action: "release", Id: a.ID, Name: a.Name, Attributes: map[string]string{"node": n.Name},
		}
		if c.held {
			e.Action = "take"
		}
		s.events.Add(now, e)
	}
}

// addressStatus returns who holds an address, who could, and why the other nodes can't. follows reports whether a
// node has this version of the address.
func addressStatus(
	a spec.Address, nodes []spec.Node, reports map[string]holding, follows func(node string) bool,
) *shoalv1.AddressStatus {
	var lastTaken time.Time
	for _, r := range reports {
		if r.GetHeld() && r.taken.After(lastTaken) && a.Announce != spec.AnnounceRoute {
			lastTaken = r.taken
		}
	}
	out := &shoalv1.AddressStatus{}
	var barred []*shoalv1.AddressStatus_Obstacle
	for _, n := range nodes {
		r, reported := reports[n.ID]
		bar := a.Bars(n)
		if n.Status != spec.NodeReady {
			bar = "it is " + n.Status
		}
		// A holder that hasn't reported since another node took the address may be dead.
		held := n.Status == spec.NodeReady && r.GetHeld() && !r.heard.Before(lastTaken)
		if (bar == "" || held) && (!reported || !follows(n.ID)) {
			out.Behind = append(out.Behind, n.Name)
		}
		if held {
			out.Holders = append(out.Holders, n.Name)
			out.Moving = out.GetMoving() || r.GetMoves() < a.Moves
		}
		switch {
		case bar != "":
			barred = append(barred, &shoalv1.AddressStatus_Obstacle{Node: n.Name, Why: bar})
		case held:
		case r.GetAble() && !r.GetHeld():
			out.Standbys = append(out.Standbys, n.Name)
		default:
			why := cmp.Or(r.GetWhy(), "it hasn't reported yet")
			out.Obstacles = append(out.Obstacles, &shoalv1.AddressStatus_Obstacle{Node: n.Name, Why: why})
		}
	}
	out.Obstacles = slices.Concat(out.GetObstacles(), barred)
	return out
}
