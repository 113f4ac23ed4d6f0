package agent

import (
	"context"
	"errors"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
	imagesnode "github.com/shoalnet/shoal/internal/feature/images/onnode"
	"github.com/shoalnet/shoal/internal/kernel/machine"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

type localAPI struct{ *Agent }

// Info tells who this node is.
func (a *localAPI) Info(ctx context.Context, _ *shoalv1.InfoRequest) (*shoalv1.InfoResponse, error) {
	resp := &shoalv1.InfoResponse{Version: a.cfg.Version, DataPath: a.cfg.VIP.Name(), DataPathReason: a.cfg.VIPReason, FastPath: a.cfg.FastPath != nil, FastPathReason: fastpath.Reason(a.cfg.FastPath, a.cfg.FastPathReason), DataDir: a.cfg.DataDir, Level: state.Level}
	resp.ContainersOk, resp.Containers = imagesnode.Health(ctx, a.cfg.Images)
	resp.Limits, resp.Machine = cgroup.Supported().String(), machine.Describe()
	if m := a.current(); m != nil {
		resp.Cluster = m.self.Get().Cluster.ID
		resp.Node = api.Node(m.node())
		resp.Leader, resp.VolumePlugins = m.manager.Leader(), m.plugins.Names()
		level, waiting := m.assigned.Get().Levels()
		resp.ClusterLevel, resp.Waiting = int32(level), waiting
		resp.Managers = managersOf(m.assigned.Get())
		resp.Encryption, _ = m.encryption.Text()
		resp.Mesh, resp.PlainTcp = m.mesh.Text(), m.plain.Text()
		resp.Locked = errors.As(m.manager.Fault(), &control.LockedError{})
		for _, f := range m.diskFaults() {
			resp.Problems = append(resp.Problems, f.Message)
		}
		if info, ok := m.creds.Info(); ok {
			resp.CertificateFromMs, resp.CertificateEndMs, resp.CertificateRole = info.From.UnixMilli(), info.Until.UnixMilli(), info.Role
			resp.Ca, resp.Roots = info.Root, info.Roots
		}
	} else {
		id := a.identity()
		resp.Cluster = id.Cluster.ID // it starts
		resp.Node = &shoalv1.NodeInfo{Id: id.NodeID, Name: id.Name, Role: id.Role, DataPath: a.cfg.VIP.Name()}
	}
	if id := a.identity(); id.Solo {
		resp.Solo, resp.Cluster, resp.Leader, resp.Ca, resp.Roots = true, "", "", "", nil
		resp.Managers = nil
		resp.CertificateFromMs, resp.CertificateEndMs, resp.CertificateRole = 0, 0, ""
		resp.Node = &shoalv1.NodeInfo{Id: id.NodeID, Name: id.Name, DataPath: a.cfg.VIP.Name()}
	}
	return resp, nil
}

// managersOf returns where the managers of an assignment listen.
func managersOf(a *assignment.Assignment) (out []*shoalv1.NodeInfo) {
	if !a.Known() {
		return nil
	}
	for i := range a.Nodes {
		if n := &a.Nodes[i]; n.Role == spec.RoleManager {
			out = append(out, &shoalv1.NodeInfo{Id: n.ID, Name: n.Name, Addr: n.Addr.String(), ControlPort: int32(n.ControlPort)})
		}
	}
	return out
}

// Doctor looks for what is wrong here.
func (a *localAPI) Doctor(ctx context.Context, req *shoalv1.DoctorRequest) (*shoalv1.DoctorResponse, error) {
	ctx = access.Attribute(ctx, access.Of(rpc.Incoming(ctx)))
	return a.doctor(ctx, true), nil
}

// Unlock opens the managers' log of this node.
func (a *localAPI) Unlock(ctx context.Context, req *shoalv1.UnlockRequest) (*shoalv1.UnlockResponse, error) {
	for !a.mu.TryRLock() { // it may be starting
		if !sleep.For(ctx, 20*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
	m := a.current()
	a.mu.RUnlock()
	if m == nil {
		return nil, a.noMember()
	}
	if err := m.manager.Unlock(ctx, req.Key); err != nil {
		return nil, err
	}
	m.renewal.Wake()
	return &shoalv1.UnlockResponse{}, nil
}
