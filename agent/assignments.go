package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/apierr"
	"github.com/shoalnet/shoal/agent/internal/wake"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/dataplane"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/spec"
)

// errOtherNodes says that the list of nodes can't be brought up to date: one was removed, for
// example.
var errOtherNodes = errors.New("the leader has another list of nodes; asking for the whole list")

// assignLoop follows the leader's assignment stream.
func (m *member) assignLoop() {
	var err error
	for m.ctx.Err() == nil {
		err = m.followAssignments(!errors.Is(err, errOtherNodes))
		if m.ctx.Err() != nil {
			return
		}
		m.log.Debug("assignment stream ended", "error", err)
		if apierr.Removed(err) {
			m.evicted(err.Error())
		}
		sleep.For(m.ctx, 200*time.Millisecond)
	}
}

// followAssignments follows one stream. With resume, it keeps the list of nodes that it has: a new
// leader of 1,000 nodes would have to send a million.
func (m *member) followAssignments(resume bool) error {
	req := &shoalv1.AssignmentsRequest{Node: m.ident.NodeID, Deltas: true}
	var had *assignment
	m.mu.Lock()
	if resume && m.fresh {
		req.NodesSince, had = m.assigned.Index, m.assigned
	}
	m.mu.Unlock()
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	// The stream is silent only when its connection, or its leader, is gone.
	silent := time.AfterFunc(3*streamSilence, cancel) // the forwarder may first look for a leader
	defer silent.Stop()
	stream, err := m.client.Assignments(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	defer stream.Close()
	first := true
	var a *assignment // as this stream told it
	for stream.Receive() {
		m.answer()
		msg := stream.Msg()
		silent.Reset(streamSilence * control.StreamPace(msg.Large || msg.Unchanged && m.large()))
		if first {
			m.endWithLeader(ctx, cancel)
			// Another leader may not have what the last one was told.
			m.mu.Lock()
			m.acked = map[string]spec.TaskStatus{}
			m.mu.Unlock()
			wake.Up(m.reportWake)
			first = false
		}
		if msg.Unchanged {
			continue
		}
		if a, err = toAssignment(msg, a); err != nil {
			return err
		}
		if msg.NodesSum != nil && !a.resume(had, *msg.NodesSum) {
			return errOtherNodes
		}
		had = nil
		m.assign(a)
	}
	return stream.Err()
}

// resume completes the first assignment of a stream with the nodes of the one before, and reports
// whether their sum is the leader's.
func (a *assignment) resume(had *assignment, sum uint64) bool {
	if had == nil {
		return false
	}
	a.Nodes = state.Merge(had.Nodes, a.Nodes, nil, func(n spec.Node) string { return n.ID })
	if reflect.DeepEqual(a.Networks, had.Networks) && reflect.DeepEqual(a.Services, had.Services) {
		a.Told(&had.Assignment) // what was derived from them stays
	}
	return state.NodesSum(a.Nodes) == sum
}

// endWithLeader ends a stream when other calls have found a new leader. The old one may hang.
func (m *member) endWithLeader(ctx context.Context, end context.CancelFunc) {
	replaced := m.fwd.Replaced()
	m.wg.Go(func() {
		select {
		case <-ctx.Done():
		case <-replaced:
			end()
		}
	})
}

// toAssignment is what a message says: all of an assignment, or what changed since the
// one that the message before it said. Lists that did not change are that one's own.
func toAssignment(msg *shoalv1.AssignmentsResponse, before *assignment) (*assignment, error) {
	if msg.Since != 0 && (before == nil || before.Index != msg.Since) {
		return nil, fmt.Errorf("the managers sent changes since index %d, which this node doesn't have; asking for the whole assignment", msg.Since)
	}
	a := &assignment{Assignment: dataplane.Assignment{Index: msg.Index, Level: int(msg.Level), Large: msg.Large}}
	for _, t := range msg.Tasks {
		v, err := api.ToTask(t)
		if err != nil {
			return nil, err
		}
		a.Tasks = append(a.Tasks, v)
	}
	for _, n := range msg.Networks {
		v, err := api.ToNetwork(n)
		if err != nil {
			return nil, err
		}
		a.Networks = append(a.Networks, v)
	}
	for _, s := range msg.Services {
		v, err := api.ToService(s)
		if err != nil {
			return nil, err
		}
		a.Services = append(a.Services, v)
	}
	a.Nodes = slices.Grow(a.Nodes, len(msg.Nodes))
	for _, n := range msg.Nodes {
		v, err := api.ToNode(n)
		if err != nil {
			return nil, err
		}
		a.Nodes = append(a.Nodes, v)
	}
	a.Trust = toTrust(msg.Trust)
	if msg.Since == 0 {
		a.Told(nil)
	} else {
		a.Told(&before.Assignment)
		gone := make(map[string]bool, len(msg.Gone))
		for _, id := range msg.Gone {
			gone[id] = true
		}
		a.Tasks = state.Merge(before.Tasks, a.Tasks, gone, func(t spec.Task) string { return t.ID })
		a.Services = state.Merge(before.Services, a.Services, gone, func(s spec.Service) string { return s.ID })
		a.Nodes = state.Merge(before.Nodes, a.Nodes, gone, func(n spec.Node) string { return n.ID })
	}
	if a.Large {
		a.Hosts = map[string][]string{}
		for _, n := range a.Networks {
			if msg.Since != 0 && before.Hosts[n.ID] != nil {
				a.Hosts[n.ID] = before.Hosts[n.ID]
			}
		}
		for _, h := range msg.Hosts {
			a.Hosts[h.Network] = h.Nodes
		}
	}
	return a, nil
}

// followLoop tells the managers which assignment the kernel follows: whoever
// changed a service waits for it.
func (m *member) followLoop() {
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.assignWake:
		}
		m.mu.Lock()
		a := m.assigned
		m.mu.Unlock()
		m.hear(m.ctx, a.Everywhere())
		if m.data.Applied(m.ctx) != nil {
			return
		}
		m.mu.Lock()
		m.follows = a.Index
		m.mu.Unlock()
		wake.Up(m.reportWake)
	}
}

// assign takes a fresh assignment.
func (m *member) assign(a *assignment) {
	m.mu.Lock()
	if a.Trust == nil && m.assigned != nil {
		a.Trust = m.assigned.Trust
	}
	relisted := !m.fresh || !a.SameNodes(m.assigned.plane())
	m.assigned, m.fresh = a, true
	m.mu.Unlock()
	m.takeNodes(a)
	wake.Up(m.saveWake)
	m.trustGossip()
	if relisted {
		m.joinKnown()
		if n := a.Node(m.ident.NodeID); n != nil {
			m.follow(*n)
		}
	}
	if m.tasks.HasAdopted() {
		m.tasks.Assign(m.ident.NodeID, a.Tasks, true)
	}
	m.data.Wake()
	wake.Up(m.assignWake)
}

// follow takes up what the managers decided of this node itself: its name, and its
// number, which a node.json from elsewhere may have wrong. The role is setRole's.
func (m *member) follow(n spec.Node) {
	m.mu.Lock()
	was := *m.ident
	if m.ident.Name = n.Name; n.Number != 0 {
		m.ident.Number = n.Number
	}
	now := *m.ident
	m.mu.Unlock()
	if now.Name == was.Name && now.Number == was.Number {
		return
	}
	m.log.Info("node changed by the managers", "name", now.Name, "number", now.Number)
	m.saveIdentity()
	m.g.SetMeta(now.Name, now.Number, now.Role)
}

// joinKnown gives gossip the addresses of the cluster's nodes.
func (m *member) joinKnown() {
	save := false
	defer func() {
		if save {
			m.saveIdentity()
		}
	}()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.assigned == nil {
		return
	}
	var addrs []netip.AddrPort
	var managers []string
	for _, n := range m.assigned.Nodes {
		if n.ID == m.ident.NodeID {
			continue
		}
		if !m.assigned.Large {
			addrs = append(addrs, netip.AddrPortFrom(n.Addr, uint16(n.GossipPort)))
		}
		if n.Role == spec.RoleManager {
			managers = append(managers, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String())
		}
	}
	m.g.Join(addrs)
	if len(managers) > 0 && !slices.Equal(managers, m.ident.Managers) {
		m.ident.Managers = managers
		save = true
	}
}
