package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/spec"
)

// votersInterval is how often raft's configuration is compared with the managers.
const votersInterval = time.Second

// learnersLevel is the feature level from which on a new manager gets the log before it
// has a vote (raft's non-voter). An older leader would leave it without one.
const learnersLevel = 5

// keepVoters makes the voters of raft those nodes that are managers: a node's
// role is what the state says, and raft follows. A new one gets the log first: counted
// on without it, it would keep every change waiting until it has it.
func (m *Manager) keepVoters(ctx context.Context) {
	for {
		t := time.NewTimer(votersInterval)
		select {
		case <-ctx.Done():
		case <-t.C:
		case <-m.wakeVoters:
		}
		t.Stop()
		if ctx.Err() != nil {
			return
		}
		m.raiseLevel(ctx)
		if err := m.fixVoters(); err != nil && ctx.Err() == nil {
			m.log.Warn("can't update the Raft voters; retrying", "error", err)
		}
	}
}

func (m *Manager) fixVoters() error {
	f := m.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	var nodes []spec.Node
	var level int
	m.fsm.read(func(s *state.State) {
		nodes, level = s.NodesWhere(func(n *spec.Node) bool { return n.Role == spec.RoleManager }), s.Level()
	})
	servers := f.Configuration().Servers
	var errs []error
	for _, n := range nodes {
		if n.Status == spec.NodeDown {
			continue
		}
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == n.ID })
		if i < 0 && !m.isReady(n.ID) {
			// It is on its way: counted on before it answers, it could leave the
			// others without a majority.
			continue
		}
		if i < 0 && n.Level < level {
			// It could not read the log. Its agent says so; an upgrade makes it a voter.
			continue
		}
		var err error
		switch voter := i >= 0 && servers[i].Suffrage == raft.Voter; {
		case voter && servers[i].Address == raftAddress(n):
		case voter || level < learnersLevel:
			m.log.Info("adding a Raft voter", "node", n.Name, "addr", raftAddress(n))
			err = m.addVoter(n)
		case i < 0 || servers[i].Address != raftAddress(n):
			m.log.Info("sending the Raft log to a new manager", "node", n.Name, "addr", raftAddress(n))
			m.trans.followers.forget(n.ID)
			err = m.addLearner(n)
		case m.isReady(n.ID) && m.trans.followers.of(n.ID, m.raft.CurrentTerm()).caughtUp:
			m.log.Info("a new manager has the log: it votes now", "node", n.Name)
			err = m.addVoter(n)
		}
		errs = append(errs, err)
	}
	for _, s := range servers {
		// Its own removal, too: raft steps down once that is committed.
		if !slices.ContainsFunc(nodes, func(n spec.Node) bool { return n.ID == string(s.ID) }) {
			m.log.Info("removing a Raft voter", "id", s.ID)
			errs = append(errs, m.raft.RemoveServer(s.ID, 0, proposeTimeout).Error())
		}
	}
	return errors.Join(errs...)
}

// addVoter returns once the node's vote is committed, or this manager leads no more.
func (m *Manager) addVoter(n spec.Node) error {
	m.add(n.ID)
	defer m.add("")
	if err := m.raft.AddVoter(raft.ServerID(n.ID), raftAddress(n), 0, proposeTimeout).Error(); err != nil {
		return fmt.Errorf("add manager %s at %s: %w", n.Name, raftAddress(n), err)
	}
	return nil
}

// addLearner has raft send a node the log. Changes don't wait for it.
func (m *Manager) addLearner(n spec.Node) error {
	if err := m.raft.AddNonvoter(raft.ServerID(n.ID), raftAddress(n), 0, proposeTimeout).Error(); err != nil {
		return fmt.Errorf("send the log to manager %s at %s: %w", n.Name, raftAddress(n), err)
	}
	return nil
}

// learning tells how far a manager without a vote is; "" of any other node.
func (m *Manager) learning(n spec.Node) string {
	if n.Role != spec.RoleManager || n.Status != spec.NodeReady || m.Counted(n.ID) {
		return ""
	}
	if !slices.ContainsFunc(m.raft.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return string(s.ID) == n.ID }) {
		return "" // its manager starts
	}
	return m.trans.followers.of(n.ID, m.raft.CurrentTerm()).text(m.raft.LastIndex())
}
