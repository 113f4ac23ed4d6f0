// Package assign streams to each node what the managers have assigned to it.
package assign

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control/internal/trust"
	meshleader "github.com/shoalnet/shoal/internal/feature/mesh/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/model/pace"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Config is what Streams needs besides its host.
type Config struct {
	// NextOf returns channels that are closed at the next urgent change of a node's assignment, and of the list of nodes.
	NextOf func(node string) (urgent, listed <-chan struct{})
	// Rest is liveness.Monitor's.
	Rest       func(node string) (rest time.Duration, ended <-chan struct{})
	Alive      time.Duration // between signs of life
	LargeAbove int
}

// Streams answers Assignments.
type Streams struct {
	h   *leader.Host
	cfg Config
}

// New returns Streams.
func New(h *leader.Host, cfg Config) *Streams { return &Streams{h, cfg} }

// listDelay, times the number of nodes, is how long a worker of a large cluster may wait to hear
// of changes of nodes that it shares no network with. The leader then sends some 20 such messages
// a second, however many nodes join or fail.
const listDelay = 60 * time.Millisecond

// assigner is the state of one node's stream.
type assigner struct {
	req        *shoalv1.AssignmentsRequest
	largeAbove int

	// Of the last message.
	sent     uint64 // its index; 0: there was none
	networks map[string]bool
	large    bool
	patient  bool // changes of the list of nodes can wait

	listAt time.Time // until when; zero: there are none
}

// Assignments streams a node's assignment while this manager leads.
func (s *Streams) Assignments(ctx context.Context, req *shoalv1.AssignmentsRequest, stream rpc.ServerStream[shoalv1.AssignmentsResponse]) error {
	term, err := s.h.Term()
	if err != nil {
		return err
	}
	a := &assigner{req: req, largeAbove: s.cfg.LargeAbove}
	alive := time.NewTimer(s.cfg.Alive)
	defer alive.Stop()
	var rest time.Duration // as the node was told
	var ended <-chan struct{}
	for silent := false; ; {
		changed, listed := s.cfg.NextOf(req.Node)
		var msg *shoalv1.AssignmentsResponse
		s.h.Read(func(st *state.State) { msg, err = a.next(st, time.Now()) })
		if err != nil {
			return leader.Error(err)
		}
		if msg == nil && silent {
			if rest, ended = 0, nil; req.GetRests() {
				rest, ended = s.cfg.Rest(req.GetNode())
			}
			msg = &shoalv1.AssignmentsResponse{Index: a.sent, Unchanged: true, RestMs: rest.Milliseconds()}
		} else if msg != nil {
			rest, ended = 0, nil
		}
		if msg != nil {
			if err := stream.Send(msg); err != nil {
				return err
			}
			alive.Reset(s.cfg.Alive * pace.Stream(a.large))
			if rest > 0 {
				alive.Reset(sleep.UntilBeat(rest))
			}
		}
		var listDue <-chan time.Time
		if silent = false; !a.listAt.IsZero() {
			listed, listDue = nil, time.After(time.Until(a.listAt))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-term.Done():
			return leader.NotLeader()
		case <-changed:
		case <-listed:
		case <-listDue:
		case <-ended:
			silent = true
		case <-alive.C:
			silent = true
		}
	}
}

// due reports whether the node is to get a message now.
func (a *assigner) due(st *state.State, now time.Time) bool {
	switch index := st.AssignmentIndex(a.req.Node); {
	case a.sent == 0 || index == 0 || st.UrgentIndex(a.req.Node) > a.sent:
		return true
	case index == a.sent:
		a.listAt = time.Time{} // the stream waits until then
		return false
	case a.patient && a.listAt.IsZero():
		most := time.Duration(st.NodeCount()) * listDelay
		a.listAt = now.Add(most/2 + rand.N(most/2))
	}
	return !now.Before(a.listAt)
}

// Changed returns the next message, or nil if none is due.
func (a *assigner) next(st *state.State, now time.Time) (*shoalv1.AssignmentsResponse, error) {
	if !a.due(st, now) {
		return nil, nil
	}
	large := st.Large(a.largeAbove)
	resumed := large && a.sent == 0 && a.req.NodesSince > 0
	var d state.Delta
	var err error
	switch {
	case resumed:
		d, err = st.AssignmentResumed(a.req.Node, a.req.NodesSince)
	case a.req.Deltas:
		d, err = st.AssignmentSince(a.req.Node, a.sent, a.networks)
	default:
		d, err = st.AssignmentSince(a.req.Node, 0, nil)
	}
	if err != nil {
		return nil, err
	}
	msg := assignment(d)
	if resumed {
		msg.NodesSum = new(st.NodesSum())
	}
	if msg.Large = large; large {
		msg.Hosts = a.hosts(st, d)
	}
	a.sent, a.large, a.listAt = d.Index, large, time.Time{}
	n, _ := st.NodeByID(a.req.Node)
	a.patient = large && n.Role == spec.RoleWorker && !meshleader.IsHome(st, n) // a new node needs its homes at once
	a.networks = make(map[string]bool, len(d.Networks))
	for _, n := range d.Networks {
		a.networks[n.ID] = true
	}
	return msg, nil
}

// hosts returns the hosts of the node's networks, unless the node has them.
func (a *assigner) hosts(st *state.State, d state.Delta) (out []*shoalv1.AssignmentsResponse_Hosts) {
	for _, n := range d.Networks {
		since := d.Since
		if !a.large || !a.networks[n.ID] {
			since = 0
		}
		if ids, ok := st.Hosts(n.ID, since); ok {
			out = append(out, &shoalv1.AssignmentsResponse_Hosts{Network: n.ID, Nodes: ids})
		}
	}
	return out
}

func assignment(a state.Delta) *shoalv1.AssignmentsResponse {
	out := &shoalv1.AssignmentsResponse{Index: a.Index, Since: a.Since, Gone: a.Gone, Cluster: leader.ClusterInfo(a.Cluster)}
	out.Proxy = api.Proxy(a.Proxy)
	for _, t := range a.Tasks {
		out.Tasks = append(out.Tasks, api.Task(t))
	}
	for _, n := range a.Networks {
		out.Networks = append(out.Networks, api.Network(n))
	}
	for _, v := range a.Addresses {
		out.Addresses = append(out.Addresses, api.Address(v))
	}
	for _, v := range a.Services {
		out.Services = append(out.Services, api.Service(v, 0))
	}
	for _, n := range a.Nodes {
		out.Nodes = append(out.Nodes, api.Node(n))
	}
	for _, d := range a.Dismissed {
		out.Dismissed = append(out.Dismissed, &shoalv1.AssignmentsResponse_Dismissal{Task: d.Task, Network: d.Network})
	}
	out.Trust, out.Level = trust.Info(a.Trust), int32(a.Level)
	return out
}
