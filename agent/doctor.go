package agent

import (
	"context"
	"sync"

	"github.com/shoalnet/shoal/agent/internal/checks"
	"github.com/shoalnet/shoal/agent/internal/disk"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	imagesnode "github.com/shoalnet/shoal/internal/feature/images/onnode"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// machineChecks returns the checks that run on every node, in a cluster or not.
func machineChecks(cfg Config) []doctor.Check {
	return []doctor.Check{
		checks.DataPath(cfg.VIP.Name(), cfg.VIPReason),
		imagesnode.Check(cfg.Images),
		checks.Limits,
		checks.VolumeDisks(cfg.Volumes, cfg.Images),
		checks.Host(cfg.HostWarnings),
	}
}

// doctor runs the checks that fit the node's state. See doctor.Node for full.
func (a *Agent) doctor(ctx context.Context, full bool) *shoalv1.DoctorResponse {
	n := &doctor.Node{DataDir: a.cfg.DataDir, Version: a.cfg.Version, Full: full}
	list := machineChecks(a.cfg)
	m := a.current()
	if m == nil || a.identity().Solo {
		return doctor.Run(ctx, n, append(list, a.checkOutside)...)
	}
	n.Self, n.Assignment, n.View = m.self.Get(), m.assigned.Get, m.data.View
	n.DiskLate = !disk.Examine(ctx, m.disk)
	leader := m.client
	if user := access.Attributed(ctx); user.User != "" { // the findings quote only what the user may see
		leader = a.cfg.gate.As(user).Control
	}
	n.Cluster = sync.OnceValue(func() *doctor.Cluster { return doctor.AskLeader(ctx, leader, n.Self.NodeID, full) })
	return doctor.Run(ctx, n, append(list, m.parts.Checks()...)...)
}
