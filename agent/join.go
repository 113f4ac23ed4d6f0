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
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Join makes this node a member of the cluster that a manager names.
func (a *localAPI) Join(ctx context.Context, req *shoalv1.JoinRequest) (*shoalv1.JoinResponse, error) {
	if err := a.enter(ctx); err != nil {
		return nil, err
	}
	defer a.mu.Unlock()
	if req.GetRejoin() {
		m := a.current()
		if m == nil || m.self.Get().Solo {
			return nil, apierr.Precondition("this node is in no cluster, or hasn't started: see 'shoal doctor', or join with a token")
		}
		ask := m.finder.Ask
		if m.self.Get().Cluster.Mesh {
			ask = m.mesh.Ask
		}
		if err := rejoin(ctx, ask, req.GetRemote()); err != nil {
			return nil, err
		}
		return &shoalv1.JoinResponse{Cluster: m.self.Get().Cluster.ID, Node: api.Node(m.node())}, nil
	}
	if a.identity().Cluster.ID != "" && !a.identity().Solo {
		return nil, apierr.InCluster(a.identity().Cluster.ID)
	}
	j := &join{a: a.Agent, req: req}
	if err := j.read(); err != nil {
		return nil, err
	}
	if err := j.open(ctx); err != nil {
		return nil, err
	}
	goesOn, err := j.run(ctx)
	if err != nil {
		return nil, j.undo(ctx, err)
	}
	a.setMember(j.m)
	if err := a.removeParked(); err != nil {
		a.log.Warn("can't remove the state that this node had on its own", "error", err)
	}
	j.m.reports.AwaitKnown(ctx)
	joined := api.Node(j.m.node())
	joined.Message = goesOn
	return &shoalv1.JoinResponse{Cluster: j.ident.Cluster.ID, Node: joined, Warnings: j.warnings}, nil
}

// join is one attempt to join. Its steps fill it in.
type join struct {
	a   *Agent
	req *shoalv1.JoinRequest

	remote string // the manager's address
	token  peer.Token
	flags  identity.AddrFlags
	ident  *identity.Identity

	alone    *member // of a node with containers of its own, which runs until the managers have taken these
	parked   *parked // its hidden cluster from then on
	creds    *peer.Credentials
	m        *member
	managers []string // once they know this node
	warnings []string
}

// read checks the request, and chooses the node's identity. It changes nothing.
func (j *join) read() (err error) {
	r := j.req
	switch r.Role {
	case "", spec.RoleManager, spec.RoleWorker:
	default:
		return apierr.Invalid("role %q: use manager or worker", r.Role)
	}
	if !slices.Contains([]string{"", spec.AvailabilityActive, spec.AvailabilityPause, spec.AvailabilityDrain}, r.Availability) {
		return apierr.Invalid("availability %q: use active, pause or drain", r.Availability)
	}
	if r.Remote == "" {
		return apierr.Invalid("no manager address given: add one, like 'shoal join 192.0.2.1'")
	}
	if j.remote, err = joining.ManagerAddr(r.Remote); err != nil {
		return connect.NewError(connect.CodeInvalidArgument, err)
	}
	at, _ := netip.ParseAddrPort(j.remote) // else a name
	if j.token, err = peer.ParseToken(r.Token); err != nil {
		return connect.NewError(connect.CodeInvalidArgument, err)
	}
	j.flags = identity.AddrFlags{
		Advertise: r.GetAdvertiseAddr(), Listen: r.GetListenAddr(), DataPath: r.GetDataPathAddr(), V6: at.Addr().Is6(),
		ControlPort: int(r.GetControlPort()),
	}
	if j.ident, err = j.a.newIdentity(j.flags, r.Role); err != nil {
		return err
	}
	if at == netip.AddrPortFrom(j.ident.Addr, uint16(j.ident.ControlPort)) {
		return apierr.Invalid("%s is this node itself: give the address of a manager in the cluster", j.remote)
	}
	return checkPorts(j.ident)
}

// open clears what an earlier cluster has left, and opens the control port, at which the managers call back.
func (j *join) open(ctx context.Context) (err error) {
	if err := j.a.clear(ctx); errors.Is(err, errHolds) {
		j.alone = j.a.current()
	} else if err != nil {
		return err
	}
	if j.creds, err = peer.NewCredentials(); err != nil {
		return connect.NewError(connect.CodeInternal, err)
	}
	if j.m, err = j.a.newMember(j.ident, j.creds); err != nil {
		return connect.NewError(connect.CodeFailedPrecondition, err)
	}
	j.m.serve(j.a.handler(false))
	return nil
}

// run takes the steps that undo takes back. goesOn says what continues after the command has ended.
func (j *join) run(ctx context.Context) (goesOn string, err error) {
	asking, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	resp, err := j.ask(asking)
	if err != nil {
		return "", err
	}
	if j.ident.Cluster.Mesh {
		if err := j.enterMesh(asking, resp); err != nil {
			return "", err
		}
	} else if j.ident.Cluster.Encrypt {
		if err := j.a.checkWireGuard(j.ident.DataPath()); err != nil {
			return "", cantJoinEncrypted(err)
		}
		j.m.proven = make(chan struct{})
	}
	if err := j.settle(asking, resp); err != nil {
		return "", err
	}
	return j.start(ctx, resp)
}

// ask has the managers take the node in, and keeps the identity that they give it.
func (j *join) ask(ctx context.Context) (*shoalv1.JoinNodeResponse, error) {
	csr, err := peer.Request(j.creds.Signer())
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	joiner := peer.Joiner(j.remote, j.token.Digest)
	defer joiner.CloseIdleConnections()
	node := j.m.node()
	node.Availability, node.Mesh = cmp.Or(j.req.Availability, node.Availability), j.m.mesh.Offer()
	node.Encrypts = j.alone != nil && j.a.cfg.WireGuard != nil // its containers are adopted before its first report
	resp, err := rpc.NewControlClient(joiner, "http://"+j.remote).JoinNode(ctx,
		&shoalv1.JoinNodeRequest{Node: api.Node(node), Token: j.token.Secret, Csr: csr})
	if err != nil {
		return nil, joining.Explain(j.remote, err)
	}
	j.managers, j.warnings = joining.Addrs(resp.Managers), joining.Overlaps(resp.GetSubnets(), j.a.cfg.HostRoutes)
	if j.ident.Cluster, err = joining.ClusterOf(resp.Cluster); err != nil {
		return nil, err
	}
	if err := j.creds.Set(resp.Certificate.GetChain(), resp.Certificate.GetRoots()); err != nil {
		return nil, fmt.Errorf("the manager's answer: %w", err)
	}
	info, _ := j.creds.Info()
	if info.ID != j.ident.NodeID || info.Cluster != j.ident.Cluster.ID {
		return nil, fmt.Errorf("the manager's answer has a certificate for node %s of cluster %s", info.ID, info.Cluster)
	}
	j.ident.Role, j.ident.CA = info.Role, j.token.Digest
	j.ident.Number = int(resp.Node.GetNumber())
	if j.ident.Number == 0 {
		return nil, fmt.Errorf("the manager's answer has no node number")
	}
	return resp, nil
}

// enterMesh starts the node's parts again, with its address in the mesh.
func (j *join) enterMesh(ctx context.Context, resp *shoalv1.JoinNodeResponse) error {
	j.m.stop()
	j.ident.EnterMesh()
	j.ident.Outer.Hidden, j.ident.Outer.Shut = true, true
	next, err := j.a.newMember(j.ident, j.creds)
	if err != nil {
		return apierr.Precondition("%w", err)
	}
	j.m = next
	j.m.serve(j.a.handler(false))
	if err := cmp.Or(j.m.mesh.Join(ctx, j.remote, resp), j.flags.FitMesh()); err != nil {
		return apierr.Precondition("%w", err)
	}
	return nil
}

// settle brings the node's own containers along, and saves its identity.
func (j *join) settle(ctx context.Context, resp *shoalv1.JoinNodeResponse) (err error) {
	known := &assignment.Assignment{Trust: assignment.ToTrust(resp.Trust)}
	j.m.assigned.Preset(known)
	if err := listen.CheckUDP("VXLAN", netip.AddrPortFrom(j.ident.DataPath(), uint16(j.ident.Cluster.DataPathPort)), listen.DataPathPortFlag); err != nil {
		return err
	}
	if j.alone != nil {
		with := *known
		if with.Tasks, err = solo.Bring(ctx, j.alone.client, joining.Clients(j.m.peer.Managers(), j.managers), j.ident.NodeID); err != nil {
			return apierr.Precondition("%w", err)
		}
		j.m.assigned.Preset(&with)
		j.a.setMember(nil)
		j.alone.stop()
		j.parked, j.alone = &parked{ident: j.alone.self.Get(), creds: j.alone.creds}, nil
		if err := j.a.park(j.parked); err != nil {
			return err
		}
	}
	if j.ident.Managers = j.managers; !j.ident.InMesh() {
		j.ident.Managers = append([]string{j.remote}, slices.DeleteFunc(slices.Clone(j.managers), func(at string) bool { return at == j.remote })...)
	}
	if err := j.creds.Save(peer.Path(j.a.cfg.DataDir)); err != nil {
		return err
	}
	return j.ident.Save(j.a.cfg.DataDir)
}

// start begins the node's work. A manager waits for its vote.
func (j *join) start(ctx context.Context, resp *shoalv1.JoinNodeResponse) (goesOn string, err error) {
	var mgr *control.Manager
	if j.ident.Role == spec.RoleManager {
		if err := j.m.manager.TakeLock(resp.Lock); err != nil {
			return "", err
		}
		if mgr, err = j.m.manager.Start(true); err != nil {
			return "", err
		}
	}
	if err := j.m.start(); err != nil {
		return "", err
	}
	var peers []netip.AddrPort
	for _, n := range resp.Managers {
		if v, err := api.ToNode(n); err == nil && v.ID != j.ident.NodeID {
			peers = append(peers, netip.AddrPortFrom(v.Addr, uint16(v.GossipPort)))
		}
	}
	j.m.g.Join(peers)
	// Its own socket leads nowhere before it is a member: reports need that.
	j.a.setMember(j.m)
	if err := j.prove(ctx); err != nil || mgr == nil {
		return "", err
	}
	return j.m.manager.AwaitVoter(ctx, mgr, j.m.listener.Addr())
}

// prove waits until encrypted packets pass, if the cluster needs that.
func (j *join) prove(ctx context.Context) error {
	if j.m.proven == nil {
		return nil
	}
	warning, err := j.m.prove(ctx)
	if err != nil {
		return cantJoinEncrypted(err)
	}
	if warning != "" {
		j.warnings = append(j.warnings, warning)
	}
	return nil
}

// undo leaves the cluster again after a failure, and returns that.
func (j *join) undo(ctx context.Context, err error) error {
	j.a.setMember(j.alone)
	if j.managers != nil {
		if j.ident.InMesh() { // the mesh may be what has failed
			j.managers = append([]string{j.remote}, j.managers...)
		}
		if rerr := j.m.unjoin(context.WithoutCancel(ctx), j.managers); rerr != nil {
			err = fmt.Errorf("%w (and the managers still list this node: run %s on one of them: %w)",
				err, advice.RemoveLostNode.For(j.m.self.Get().Name), rerr)
		}
	}
	if j.alone == nil && j.parked == nil {
		j.a.abandon(j.m)
		return err
	}
	j.m.stop()
	rerr := j.m.mesh.Remove()
	if j.parked != nil {
		rerr = errors.Join(rerr, j.a.unpark(context.WithoutCancel(ctx), j.parked))
	}
	if rerr != nil {
		j.a.log.Error("can't clean up after a failed join", "error", rerr)
	}
	return err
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
		_, err := c.LeaveNode(ctx, &shoalv1.LeaveNodeRequest{Node: m.self.Get().NodeID})
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
