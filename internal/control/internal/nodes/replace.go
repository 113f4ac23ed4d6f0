package nodes

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file lets a machine that was installed again join in the place of its former self.

// replaceTime bounds MakeRoom.
const replaceTime = 15 * time.Second

// MakeRoom prepares the join of a node whose token was accepted. An earlier node at the joiner's address counts as down
// if the joiner answers there. An earlier manager there makes way for a new one, because Raft takes each address once.
// If another node keeps the joiner out, the error says how to remove that node.
func (s *Nodes) MakeRoom(joiner spec.Node) error {
	// The join's own context would give these commands its ID, and a repeated join may need fewer of them.
	ctx, cancel := context.WithTimeout(context.Background(), replaceTime)
	defer cancel()
	var earlier []spec.Node
	err := s.h.Answer(func(st *state.State) error {
		earlier = st.NodesWhere(func(n *spec.Node) bool {
			return n.ID != joiner.ID && (n.Name == joiner.Name || samePlace(*n, joiner) && bothManage(*n, joiner))
		})
		return nil
	})
	if err != nil {
		return err
	}
	for _, old := range earlier {
		if err := s.succeed(ctx, old, joiner); err != nil {
			return err
		}
	}
	return nil
}

func samePlace(a, b spec.Node) bool { return a.Addr == b.Addr && a.ControlPort == b.ControlPort }

func bothManage(a, b spec.Node) bool {
	return a.Role == spec.RoleManager && b.Role == spec.RoleManager
}

// succeed makes room for a joiner that has the name or the address of an old node.
func (s *Nodes) succeed(ctx context.Context, old, joiner spec.Node) error {
	if old.Status != spec.NodeDown {
		if !samePlace(old, joiner) || !anotherAt(ctx, s.cfg.Peer, old) {
			return inTheWay(old, joiner)
		}
		down := state.NodeStatus{ID: old.ID, Status: spec.NodeDown, Message: "its machine has joined again as a new node"}
		if _, err := s.h.Propose(ctx, state.Command{SetNodeStatus: &state.SetNodeStatus{Nodes: []state.NodeStatus{down}}}); err != nil {
			return err
		}
	}
	if !samePlace(old, joiner) || !bothManage(old, joiner) {
		return nil // it stays listed as down, and doctor says how to remove it
	}
	if answersAt(ctx, s.cfg.Peer, old) {
		return inTheWay(old, joiner)
	}
	s.h.Log.Warn("a new manager replaces the one that had its address", "old", old.Name, "id", old.ID, "new", joiner.Name)
	if err := s.cfg.Voters.Retire(old); err != nil {
		return err
	}
	keeps := old.Name != joiner.Name
	s.h.Read(func(st *state.State) { keeps = keeps || len(st.Data().Needed(old.ID)) > 0 })
	if keeps { // only a user may give up a machine of another name, or data that replicas wait for
		_, err := s.h.Propose(ctx, state.Command{UpdateNode: &state.UpdateNode{Ref: old.ID, Role: new(spec.RoleWorker)}})
		return err
	}
	return s.removeNode(ctx, old.ID, false)
}

// anotherAt reports whether another program than a node's agent ends the handshake at the node's address. A joiner does,
// because it has no certificate yet. Silence proves nothing: the node may be slow, or cut off.
func anotherAt(ctx context.Context, p *peer.Peer, n spec.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*twinWait)
	defer cancel()
	c, err := p.Dial(ctx, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String(), peer.ProtoAPI, peer.IsNode(n.ID))
	if err == nil {
		_ = c.Close()
	}
	return peer.IsRefusal(err) && !errors.Is(err, peer.ErrNotNow)
}

// inTheWay refuses a joiner because of an old node that may still run.
func inTheWay(old, joiner spec.Node) error {
	remove := "if that node is lost, or was installed again, run " + advice.RemoveLostNode.For(old.ID) + " on a manager, and join again"
	if old.Name != joiner.Name {
		return connect.NewError(connect.CodeAlreadyExists, fmt.Errorf("address %s is taken by manager %s: %s", old.Addr, old.Name, remove))
	}
	return connect.NewError(connect.CodeAlreadyExists, fmt.Errorf("node name %s is taken by node %s at %s: "+
		"change this machine's host name, or start the agent with another --node-name; %s", old.Name, old.ID, old.Addr, remove))
}
