package agent

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/solo"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/state"
)

// leadWait is how long a node on its own may take to lead its hidden cluster.
const leadWait = 30 * time.Second

// errHolds tells init and join to keep what the node has.
var errHolds = errors.New("this node has containers or networks of its own")

// clear readies a node that is in no cluster for one. It ends the hidden cluster of a node on its own, unless
// something is in it. a.mu is held.
func (a *Agent) clear(ctx context.Context) error {
	if !a.identity().Solo {
		return a.removeClusterFiles()
	}
	m, err := a.need(ctx)
	if err != nil {
		return err
	}
	held, err := solo.Holds(ctx, m.client)
	if err != nil {
		return err
	}
	if held {
		return errHolds
	}
	return a.end(ctx, m)
}

// openSolo turns the hidden cluster of a node on its own into one that others can join. Its containers go on
// running. next has the addresses and settings of init. a.mu is held.
func (a *Agent) openSolo(ctx context.Context, next *identity.Identity, autolock bool) (*shoalv1.InitResponse, error) {
	m := a.current()
	was, mgr := m.self.Get(), m.manager.Current()
	next.NodeID, next.Name, next.Number, next.CA = was.NodeID, was.Name, was.Number, was.CA
	next.Cluster.ID, next.Cluster.Created = was.Cluster.ID, was.Cluster.Created
	if mgr == nil {
		return nil, apierr.Precondition("this node's own containers can't be read: %w", m.manager.Fault())
	}
	open := &state.OpenCluster{Cluster: next.Cluster, Node: m.node()}
	open.Node.Addr, open.Node.ListenAddr, open.Node.DataPathAddr = next.Addr, next.ListenAddr, next.Reached()
	open.Node.ControlPort, open.Node.GossipPort = next.ControlPort, next.GossipPort
	if _, err := mgr.Propose(ctx, state.Command{OpenCluster: open}); err != nil {
		return nil, err
	}
	if autolock {
		lock := &state.RotateUnlock{Key: control.NewUnlockKey(), Was: mgr.Trust().UnlockGeneration, Switch: true}
		if _, err := mgr.Propose(ctx, state.Command{RotateUnlock: lock}); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leadWait)
	defer cancel()
	a.setMember(nil)
	m.stop()
	err := next.Save(a.cfg.DataDir)
	if err == nil {
		a.setIdentity(next)
	}
	if err = errors.Join(err, a.resume(ctx, m.manager)); err != nil {
		return nil, err
	}
	if m, err = a.need(ctx); err != nil {
		return nil, err
	}
	if next.Cluster.Encrypt {
		if _, err := m.prove(ctx); err != nil {
			return nil, apierr.Precondition("the cluster was created, but this node can't encrypt: %w", err)
		}
	}
	for {
		if mgr := m.manager.Current(); mgr != nil && mgr.IsLeader() && mgr.Autolock().Sealed() == autolock {
			return initResponse(m.self.Get().Cluster.ID, m.node(), mgr.Trust()), nil
		}
		if !sleep.For(ctx, 10*time.Millisecond) {
			return nil, connect.NewError(connect.CodeUnavailable,
				errors.New("the cluster was created, but this node has not become its leader: see the agent's log"))
		}
	}
}
