package agent

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/solo"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Init makes a cluster of this node.
func (a *localAPI) Init(ctx context.Context, r *shoalv1.InitRequest) (*shoalv1.InitResponse, error) {
	if err := a.enter(ctx); err != nil {
		return nil, err
	}
	defer a.mu.Unlock()
	if r.ForceNewCluster {
		return a.recoverCluster(ctx)
	}
	if a.identity().Cluster.ID != "" && r.GetSolo() {
		return &shoalv1.InitResponse{}, nil
	}
	if a.identity().Cluster.ID != "" && !a.identity().Solo {
		return nil, apierr.InCluster(a.identity().Cluster.ID)
	}
	encrypt, err := encrypts(r)
	if err != nil {
		return nil, err
	}
	cluster := state.Cluster{ID: spec.NewID(), SubnetSize: int(r.GetSubnetSize()), DataPathPort: int(r.GetDataPathPort()), Encrypt: encrypt,
		Mesh: r.GetMesh(), MeshIsolation: spec.IsolationOn, PlainTCP: !r.GetSolo(), Created: time.Now().UnixMilli()}
	if cluster.SubnetSize == 0 {
		cluster.SubnetSize = DefaultSubnetSize
	}
	if cluster.DataPathPort == 0 {
		cluster.DataPathPort = DefaultDataPathPort
	}
	if cluster.DataPathPort < 1024 || cluster.DataPathPort > 49151 {
		return nil, apierr.Invalid("data path port %d is out of range: use 1024 to 49151, outside of the ephemeral ports", cluster.DataPathPort)
	}
	pools := r.AddressPools
	if len(pools) == 0 {
		pools = []string{DefaultPool}
	}
	for _, p := range pools {
		pfx, err := netip.ParsePrefix(p)
		if err != nil {
			return nil, apierr.Invalid("address pool %q: want an address and a prefix length, like 10.0.0.0/8", p)
		}
		cluster.Pools = append(cluster.Pools, pfx)
	}
	addrs := identity.AddrFlags{
		Advertise: r.GetAdvertiseAddr(), Listen: r.GetListenAddr(), DataPath: r.GetDataPathAddr(),
		ControlPort: int(r.GetControlPort()),
	}
	if r.GetSolo() {
		addrs, cluster.DataPathPort = identity.AddrFlags{Advertise: "127.0.0.1"}, 0
	}
	ident, err := a.newIdentity(addrs, spec.RoleManager)
	if err != nil {
		return nil, err
	}
	if ident.Cluster = cluster; r.GetSolo() {
		if err := solo.Place(ctx, ident); err != nil {
			return nil, apierr.Precondition("%w", err)
		}
		cluster = ident.Cluster
	}
	if err := checkPorts(ident); err != nil {
		return nil, err
	}
	if encrypt {
		if err := a.checkWireGuard(ident.DataPath()); err != nil {
			return nil, cantInitEncrypted(err)
		}
	}
	if cluster.Mesh {
		if err := addrs.FitMesh(); err != nil {
			return nil, apierr.Invalid("%w", err)
		}
		ident.Number = 1 // of every cluster's first node
		ident.EnterMesh()
	}
	if err := a.clear(ctx); errors.Is(err, errHolds) {
		resp, err := a.openSolo(ctx, ident, r.GetAutolock())
		return resp, err
	} else if err != nil {
		return nil, err
	}
	tr, root, err := control.NewTrust(cluster.ID)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	creds, err := peer.NewCredentials()
	if err == nil {
		err = identity.Certify(creds, root, ident, 1)
	}
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	ident.CA = root.Digest()
	m, err := a.newMember(ident, creds)
	if err != nil {
		if cluster.Mesh {
			err = errors.Join(err, a.forget())
		}
		return nil, connect.NewError(connect.CodeFailedPrecondition, err)
	}
	if r.Autolock {
		tr.Unlock, tr.UnlockGeneration = control.NewUnlockKey(), 1
		if err := m.manager.TakeLock(&shoalv1.Lock{Key: tr.Unlock, Generation: tr.UnlockGeneration}); err != nil {
			a.abandon(m)
			return nil, connect.NewError(connect.CodeInternal, err)
		}
	}
	m.serve(a.handler(false))
	err = func() error {
		mgr, err := m.manager.Start(true)
		if err != nil {
			return err
		}
		n, err := mgr.Bootstrap(ctx, cluster, tr)
		if err != nil {
			return err
		}
		ident.Number = n.Number
		m.assigned.Preset(&assignment.Assignment{Trust: assignment.ToTrust(control.TrustInfo(tr))})
		if err := creds.Save(peer.Path(a.cfg.DataDir)); err != nil {
			return err
		}
		if err := ident.Save(a.cfg.DataDir); err != nil {
			return err
		}
		return m.start()
	}()
	if err != nil {
		a.abandon(m)
		return nil, err
	}
	a.setMember(m)
	if encrypt {
		if _, err := m.prove(ctx); err != nil {
			a.setMember(nil)
			a.abandon(m)
			return nil, cantInitEncrypted(err)
		}
	}
	m.reports.AwaitKnown(ctx)
	return initResponse(cluster.ID, m.node(), tr), nil
}

func initResponse(cluster string, node spec.Node, tr *state.Trust) *shoalv1.InitResponse {
	return &shoalv1.InitResponse{
		Cluster: cluster, Node: api.Node(node), UnlockKey: tr.Unlock,
		WorkerToken:  control.Tokens(tr, spec.RoleWorker).String(),
		ManagerToken: control.Tokens(tr, spec.RoleManager).String(),
	}
}
