// Package nodes answers the calls about nodes, and takes their reports.
package nodes

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control/internal/faults"
	"github.com/shoalnet/shoal/internal/control/internal/reach"
	meshleader "github.com/shoalnet/shoal/internal/feature/mesh/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Voters is Raft's configuration.
type Voters interface {
	// Counted reports whether a node has a vote that will stay.
	Counted(id string) bool
	// Learning says how far a manager without a vote is, or returns "".
	Learning(spec.Node) string
	// Retire takes a manager's vote. The leader hands over instead, and fails so that the next one is asked.
	Retire(spec.Node) error
	// Remove takes the vote of a manager that is no longer a node.
	Remove(spec.Node)
}

// Config is what Nodes needs besides its host.
type Config struct {
	Self   string // ID
	Peer   *peer.Peer
	Voters Voters
	Reach  *reach.Keeper
	Faults *faults.Board
	Ways   *meshleader.Board
	// Parts are all parts of the manager, which get each report.
	Parts *leader.Parts
	// StoreLAN stores what a report says of the node's LANs.
	StoreLAN func(ctx context.Context, node string, r *shoalv1.LANReport) error
	// WantsImages takes a report's images, and says whether the node has to send its whole list.
	WantsImages func(*shoalv1.ReportRequest) bool
	// Updating returns the IDs of the services whose counts the nodes are to report.
	Updating func() []string
	// TooLow returns the error of a change in a cluster below levels.Lowest.
	TooLow func() error
}

// Nodes answers the calls about nodes.
type Nodes struct {
	h       *leader.Host
	cfg     Config
	removal sync.RWMutex // keeps removeNode and refreshNode apart
	refused sync.Map     // by node ID: why its last report was refused
}

// New returns Nodes.
func New(h *leader.Host, cfg Config) *Nodes { return &Nodes{h: h, cfg: cfg} }

// ListNodes returns nodes.
func (s *Nodes) ListNodes(_ context.Context, req *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	return leader.ReadList(s.h, req, s.List)
}

// List is ListNodes for a state.
func (s *Nodes) List(st *state.State, req *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	resp := &shoalv1.ListNodesResponse{}
	ns, err := leader.Pick(req.Refs, st.Nodes, st.Node)
	dark := s.cfg.Reach.Unreached(st)
	for _, n := range ns {
		info := s.Info(n)
		info.Findings = s.cfg.Faults.OfNode(st, n)
		info.Unreached, info.Ways = dark[n.ID], s.cfg.Ways.Of(n)
		if text := pathText(st, n, info.Unreached); text != "" {
			info.Message = strings.TrimPrefix(info.Message+"; "+text, "; ")
		}
		info.ReservedNanoCpus, info.ReservedMemory = st.Reserved(n.ID)
		info.DiskFault = s.cfg.Faults.DiskOf(n)
		if info.DiskFault != "" {
			info.Message = strings.TrimPrefix(info.Message+"; "+info.DiskFault, "; ")
		}
		resp.Nodes = append(resp.Nodes, info)
	}
	return resp, err
}

// Info is a node with its part in Raft.
func (s *Nodes) Info(n spec.Node) *shoalv1.NodeInfo {
	info := api.Node(n)
	info.Leader = n.ID == s.cfg.Self // only the leader answers
	info.Voter = n.Role == spec.RoleManager && s.cfg.Voters.Counted(n.ID)
	if why := s.refusal(n.ID); why != "" {
		info.Message = why
	}
	if n.Status == spec.NodeDown && n.ReplaceAfter > 0 && n.Availability != spec.AvailabilityDrain {
		info.Message = strings.TrimPrefix(fmt.Sprintf("%s; its replicas are replaced after %s", info.GetMessage(), n.ReplaceAfter), "; ")
	}
	if l := s.cfg.Voters.Learning(n); l != "" {
		info.Message = strings.TrimPrefix(info.Message+"; "+l, "; ")
	}
	return info
}

// UpdateNode changes a node's name, role, availability or labels.
func (s *Nodes) UpdateNode(ctx context.Context, r *shoalv1.UpdateNodeRequest) (*shoalv1.UpdateNodeResponse, error) {
	if r.Role != nil && *r.Role == spec.RoleWorker && !leader.CallOf(ctx).Repeats() {
		if err := s.h.Answer(func(st *state.State) error { return s.lastManager(st, r.Ref, "made a worker") }); err != nil {
			return nil, err
		}
		if err := s.retire(r.Ref); err != nil {
			return nil, err
		}
	}
	cmd := &state.UpdateNode{Ref: r.GetRef(), Name: r.Name, Role: r.Role, Availability: r.Availability, SetLabels: r.GetSetLabels(),
		RemoveLabels: r.GetRemoveLabels()}
	if r.ReplaceAfterMs != nil {
		most := spec.MaxReplaceAfter.Milliseconds() + 1 // the state refuses that, and more would overflow
		cmd.ReplaceAfter = new(time.Duration(min(max(r.GetReplaceAfterMs(), -1), most)) * time.Millisecond)
	}
	res, err := s.h.Propose(ctx, state.Command{UpdateNode: cmd})
	if err != nil {
		return nil, err
	}
	return &shoalv1.UpdateNodeResponse{Node: s.Info(*res.Node)}, nil
}

// retire takes a manager that is to be a worker out of raft. It comes first: the node
// stops its raft as soon as it hears of its new role, and a majority must not count
// on it then. The leader hands over, and the next one does it.
func (s *Nodes) retire(ref string) error {
	var n spec.Node
	if err := s.h.Answer(func(st *state.State) (err error) { n, err = st.Node(ref); return err }); err != nil {
		return err
	}
	if n.Role != spec.RoleManager {
		return nil
	}
	return s.cfg.Voters.Retire(n)
}

// errLastManager refuses what would leave nobody to decide anything.
type errLastManager struct{ error }

// Is makes it an ErrInUse.
func (errLastManager) Is(target error) bool { return target == state.ErrInUse }

// lastManager refuses to take away the only manager that has a vote and lives.
func (s *Nodes) lastManager(st *state.State, ref, what string) error {
	n, err := st.Node(ref)
	if err != nil || n.Role != spec.RoleManager || !s.cfg.Voters.Counted(n.ID) {
		return err
	}
	learning := ""
	for _, o := range st.Nodes() {
		if o.ID == n.ID || o.Role != spec.RoleManager || o.Status == spec.NodeDown {
			continue
		}
		if s.cfg.Voters.Counted(o.ID) {
			return nil
		}
		learning = o.Name
	}
	if learning != "" {
		return errLastManager{fmt.Errorf("node %s is the last working manager and can't be %s yet: node %s takes over once it has the managers' log, which 'shoal node ls' shows", n.Name, what, learning)}
	}
	return errLastManager{fmt.Errorf("node %s is the last working manager and can't be %s: promote another node first, with 'shoal node promote NODE'", n.Name, what)}
}

// RemoveNode removes a node.
func (s *Nodes) RemoveNode(ctx context.Context, req *shoalv1.RemoveNodeRequest) (*shoalv1.RemoveNodeResponse, error) {
	if first, repeated := leader.FirstResult(ctx); repeated {
		return &shoalv1.RemoveNodeResponse{}, leader.ErrorOf(first)
	}
	var n spec.Node
	err := s.h.Answer(func(st *state.State) (err error) {
		if n, err = st.Node(req.Ref); err != nil {
			return err
		}
		if err := s.lastManager(st, n.ID, "removed"); err != nil || req.GetForce() {
			return err
		}
		return st.Data().CheckRemoval(n.ID)
	})
	if err != nil {
		return nil, err
	}
	if n.ID == s.cfg.Self && req.GetForce() {
		// The others stop following a leader that is no node. One of two managers could then never elect itself.
		return nil, s.retire(n.ID)
	}
	// The state first: it can refuse. Raft's voters follow at once, or in the
	// next term if this manager ends in between.
	if err := s.removeNode(ctx, n.ID, req.Force); err != nil {
		return nil, err
	}
	if n.Role == spec.RoleManager {
		s.cfg.Voters.Remove(n)
	}
	return &shoalv1.RemoveNodeResponse{}, nil
}

// removeNode removes a node from the state.
func (s *Nodes) removeNode(ctx context.Context, id string, force bool) error {
	s.removal.Lock()
	defer s.removal.Unlock()
	_, err := s.h.Propose(ctx, state.Command{RemoveNode: &state.RemoveNode{Ref: id, Force: force}})
	return err
}

// refreshNode stores what a node has reported about itself, unless it was removed since. UpsertNode
// would add it again.
func (s *Nodes) refreshNode(ctx context.Context, n spec.Node) error {
	s.removal.RLock()
	defer s.removal.RUnlock()
	var member bool
	s.h.Read(func(st *state.State) { _, member = st.NodeByID(n.ID) })
	if !member {
		return leader.Error(&state.NotFoundError{Kind: "node", Ref: n.ID})
	}
	_, err := s.h.Propose(ctx, state.Command{UpsertNode: &state.UpsertNode{Node: n}})
	return err
}

// ByID finds a node by its whole ID.
func (s *Nodes) ByID(id string) (spec.Node, error) {
	var out spec.Node
	err := s.h.Answer(func(st *state.State) error {
		if st.RoleOf(id) == "" {
			return &state.NotFoundError{Kind: "node", Ref: id}
		}
		var err error
		out, err = st.Node(id)
		return err
	})
	return out, err
}

// LeaveNode forgets the caller.
func (s *Nodes) LeaveNode(ctx context.Context, req *shoalv1.LeaveNodeRequest) (*shoalv1.LeaveNodeResponse, error) {
	if _, err := s.ByID(req.Node); err != nil {
		return nil, err
	}
	if _, err := s.RemoveNode(ctx, &shoalv1.RemoveNodeRequest{Ref: req.Node, Force: true}); err != nil {
		return nil, err
	}
	return &shoalv1.LeaveNodeResponse{}, nil
}
