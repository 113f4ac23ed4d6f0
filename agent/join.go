package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/joining"
	"github.com/shoalnet/shoal/agent/internal/solo"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/api/shoal/v1/shoalv1connect"
	"github.com/shoalnet/shoal/control"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Join makes this node a member of the cluster that a manager names.
func (a *localAPI) Join(ctx context.Context, req *connect.Request[shoalv1.JoinRequest]) (*connect.Response[shoalv1.JoinResponse], error) {
	if err := a.enter(ctx); err != nil {
		return nil, err
	}
	defer a.mu.Unlock()
	if req.Msg.GetRejoin() {
		m := a.current()
		if m == nil || m.self.Get().Solo {
			return nil, apierr.Precondition("this node is in no cluster, or hasn't started: see 'shoal doctor', or join with a token")
		}
		ask := m.finder.Ask
		if m.self.Get().Cluster.Mesh {
			ask = m.mesh.Ask
		}
		if err := rejoin(ctx, ask, req.Msg.GetRemote()); err != nil {
			return nil, err
		}
		return connect.NewResponse(&shoalv1.JoinResponse{Cluster: m.self.Get().Cluster.ID, Node: api.Node(m.node())}), nil
	}
	if a.identity().Cluster.ID != "" && !a.identity().Solo {
		return nil, apierr.InCluster(a.identity().Cluster.ID)
	}
	r := req.Msg
	switch r.Role {
	case "", spec.RoleManager, spec.RoleWorker:
	default:
		return nil, apierr.Invalid("role %q: use manager or worker", r.Role)
	}
	if !slices.Contains([]string{"", spec.AvailabilityActive, spec.AvailabilityPause, spec.AvailabilityDrain}, r.Availability) {
		return nil, apierr.Invalid("availability %q: use active, pause or drain", r.Availability)
	}
	remote := r.Remote
	if remote == "" {
		return nil, apierr.Invalid("no manager address given: add one, like 'shoal join 192.0.2.1'")
	}
	remote, err := joining.ManagerAddr(remote)
	if err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	at, _ := netip.ParseAddrPort(remote) // else a name
	token, err := peer.ParseToken(r.Token)
	if err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	flags := identity.AddrFlags{
		Advertise: r.GetAdvertiseAddr(), Listen: r.GetListenAddr(), DataPath: r.GetDataPathAddr(), V6: at.Addr().Is6(),
		ControlPort: int(r.GetControlPort()),
	}
	ident, err := a.newIdentity(flags, r.Role)
	if err != nil {
		return nil, err
	}
	if at == netip.AddrPortFrom(ident.Addr, uint16(ident.ControlPort)) {
		return nil, apierr.Invalid("%s is this node itself: give the address of a manager in the cluster", remote)
	}
	if err := checkPorts(ident); err != nil {
		return nil, err
	}
	var alone *member // of a node with containers of its own, which runs until the managers have taken these
	if err := a.clear(ctx); errors.Is(err, errHolds) {
		alone = a.current()
	} else if err != nil {
		return nil, err
	}
	creds, err := peer.NewCredentials()
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	csr, err := peer.Request(creds.Signer())
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	m, err := a.newMember(ident, creds)
	if err != nil {
		return nil, connect.NewError(connect.CodeFailedPrecondition, err)
	}
	m.serve(a.handler(false))
	joiner := peer.Joiner(remote, token.Digest)
	defer joiner.CloseIdleConnections()
	client := shoalv1connect.NewControlClient(joiner, "http://"+remote)
	var managers []string // once they know this node
	var goesOn string
	err = func() error {
		jctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		node := m.node()
		node.Availability, node.Mesh = cmp.Or(r.Availability, node.Availability), m.mesh.Offer()
		resp, err := client.JoinNode(jctx, connect.NewRequest(&shoalv1.JoinNodeRequest{Node: api.Node(node), Token: token.Secret, Csr: csr}))
		if err != nil {
			return joining.Explain(remote, err)
		}
		managers = joining.Addrs(resp.Msg.Managers)
		if ident.Cluster, err = joining.ClusterOf(resp.Msg.Cluster); err != nil {
			return err
		}
		if err := creds.Set(resp.Msg.Certificate.GetChain(), resp.Msg.Certificate.GetRoots()); err != nil {
			return fmt.Errorf("the manager's answer: %w", err)
		}
		info, _ := creds.Info()
		if info.ID != ident.NodeID || info.Cluster != ident.Cluster.ID {
			return fmt.Errorf("the manager's answer has a certificate for node %s of cluster %s", info.ID, info.Cluster)
		}
		ident.Role, ident.CA = info.Role, token.Digest
		ident.Number = int(resp.Msg.Node.GetNumber())
		if ident.Number == 0 {
			return fmt.Errorf("the manager's answer has no node number")
		}
		if ident.Cluster.Mesh { // the node's parts start again, with its address there
			m.stop()
			ident.EnterMesh()
			ident.Outer.Hidden = true
			next, err := a.newMember(ident, creds)
			if err != nil {
				return apierr.Precondition("%w", err)
			}
			m = next
			m.serve(a.handler(false))
			if err := cmp.Or(m.mesh.Join(jctx, remote, resp.Msg), flags.FitMesh()); err != nil {
				return apierr.Precondition("%w", err)
			}
		}
		known := &assignment.Assignment{Trust: assignment.ToTrust(resp.Msg.Trust)}
		m.assigned.Preset(known)
		if err := listen.CheckUDP("VXLAN", netip.AddrPortFrom(ident.DataPath(), uint16(ident.Cluster.DataPathPort)), listen.DataPathPortFlag); err != nil {
			return err
		}
		if alone != nil {
			with := *known
			if with.Tasks, err = solo.Bring(jctx, alone.client, joining.Clients(m.peer.Managers(), managers), ident.NodeID); err != nil {
				return apierr.Precondition("%w", err)
			}
			m.assigned.Preset(&with)
			a.setMember(nil)
			alone.stop()
			if alone, err = nil, a.removeClusterFiles(); err != nil {
				return err
			}
		}
		if ident.Managers = managers; !ident.InMesh() {
			ident.Managers = append([]string{remote}, slices.DeleteFunc(slices.Clone(managers), func(at string) bool { return at == remote })...)
		}
		if err := creds.Save(peer.Path(a.cfg.DataDir)); err != nil {
			return err
		}
		if err := ident.Save(a.cfg.DataDir); err != nil {
			return err
		}
		var mgr *control.Manager
		if ident.Role == spec.RoleManager {
			if err := m.manager.TakeLock(resp.Msg.Lock); err != nil {
				return err
			}
			if mgr, err = m.manager.Start(true); err != nil {
				return err
			}
		}
		if err := m.start(); err != nil {
			return err
		}
		var peers []netip.AddrPort
		for _, n := range resp.Msg.Managers {
			if v, err := api.ToNode(n); err == nil && v.ID != ident.NodeID {
				peers = append(peers, netip.AddrPortFrom(v.Addr, uint16(v.GossipPort)))
			}
		}
		m.g.Join(peers)
		if mgr == nil {
			return nil
		}
		// Its own socket leads nowhere before it is a member: reports need that.
		a.setMember(m)
		goesOn, err = m.manager.AwaitVoter(ctx, mgr, m.listener.Addr())
		return err
	}()
	if err != nil {
		a.setMember(alone)
		if managers != nil {
			if ident.InMesh() { // the mesh may be what has failed
				managers = append([]string{remote}, managers...)
			}
			if rerr := m.unjoin(context.WithoutCancel(ctx), managers); rerr != nil {
				err = fmt.Errorf("%w (and the managers still list this node: run %s on one of them: %w)",
					err, advice.RemoveLostNode.For(m.self.Get().Name), rerr)
			}
		}
		if alone != nil {
			m.stop()
			if rerr := m.mesh.Remove(); rerr != nil {
				a.log.Error("can't clean up after a failed join", "error", rerr)
			}
		} else {
			a.abandon(m)
		}
		return nil, err
	}
	a.setMember(m)
	m.reports.AwaitKnown(ctx)
	joined := api.Node(m.node())
	joined.Message = goesOn
	return connect.NewResponse(&shoalv1.JoinResponse{Cluster: ident.Cluster.ID, Node: joined}), nil
}

// rejoin tells the node where one of its managers is now.
func rejoin(ctx context.Context, ask func(context.Context, string) error, remote string) error {
	remote, err := joining.ManagerAddr(remote)
	if err != nil {
		return connect.NewError(connect.CodeInvalidArgument, err)
	}
	if err := ask(ctx, remote); err != nil {
		return apierr.Precondition("%w", err)
	}
	return nil
}

// unjoinTimeout bounds unjoin.
const unjoinTimeout = 5 * time.Second

// unjoin tells the managers that a node which they have taken in did not come to
// work.
func (m *member) unjoin(ctx context.Context, managers []string) error {
	ctx, cancel := context.WithTimeout(ctx, unjoinTimeout)
	defer cancel()
	client := m.peer.Managers()
	defer client.CloseIdleConnections()
	var errs []error
	for _, c := range joining.Clients(client, managers) { // one of them leads
		_, err := c.LeaveNode(ctx, connect.NewRequest(&shoalv1.LeaveNodeRequest{Node: m.self.Get().NodeID}))
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
