package agent

import (
	"context"
	"sync"

	"github.com/shoalnet/shoal/agent/internal/checks"
	"github.com/shoalnet/shoal/agent/internal/disk"
	"github.com/shoalnet/shoal/agent/internal/ownnet"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	imagesnode "github.com/shoalnet/shoal/internal/feature/images/onnode"
	"github.com/shoalnet/shoal/internal/feature/users/access"
	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/writers"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// machineChecks returns the checks that run on every node, in a cluster or not.
func machineChecks(cfg Config) []doctor.Check {
	return []doctor.Check{
		checks.DataPath(cfg.VIP.Name(), cfg.VIPReason),
		imagesnode.Check(cfg.Images),
		checks.Limits,
		checks.VolumeDisks(cfg.Volumes),
	}
}

// checks returns the checks of a node in a cluster, in the order in which users see them.
func (m *member) checks() []doctor.Check {
	cfg := m.cfg
	return []doctor.Check{
		checks.Membership,
		checks.Namesakes,
		m.address.Check,
		m.mesh.Check,
		m.renewal.Check,
		checks.Version,
		checks.Nodes{Gossip: m.g.Snapshot, Client: m.peer.NodesBy}.Check,
		checks.Ports,
		checks.FloatingTraffic,
		m.paths.CheckFar,
		checks.Names,
		checks.Services,
		checks.Canaries,
		checks.StableAddresses,
		checks.Backends,
		checks.Volumes,
		writers.Advice{Volumes: cfg.Volumes}.Check,
		m.images.CheckServices,
		m.certs.Check,
		checks.Rules,
		disk.Faults(m.diskFaults).Check,
		m.paths.CheckOwn,
		m.encryption.Check,
		checks.PlainNames,
		checks.Subnets(cfg.HostRoutes),
		m.paths.CheckMTU,
		m.paths.CheckCards,
		m.addresses.Check,
		checks.Resolvers(m.dns.FailedResolvers),
		m.claims.Check,
		m.proxy.Check,
		m.kernel.CheckPlanes,
		m.groups.Check,
		m.lans.Check,
		m.kernel.CheckDrops,
		m.kernel.CheckConflicts,
		ownnet.Check(cfg.examiner()),
		checks.Conntrack(cfg.Tracer),
		checks.BalancerTable(cfg.VIP),
		checks.Tasks{Faults: cfg.Runtime.Faults, Down: m.tasks.Down, Unheard: m.reports.Unheard}.Check,
		checks.Docker(cfg.DockerFindings),
		checks.Firewall{
			DropRules: cfg.DropRules, Blocked: cfg.Blocked, Tracer: cfg.Tracer, EncryptionPort: cfg.EncryptionPort,
			ServesRoutes: m.proxy.Serving,
		}.Check,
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
	leader := m.client
	if user := access.Attributed(ctx); user.User != "" { // the findings quote only what the user may see
		leader = a.cfg.gate.As(user).Control
	}
	n.Cluster = sync.OnceValue(func() *doctor.Cluster { return doctor.AskLeader(ctx, leader, n.Self.NodeID, full) })
	return doctor.Run(ctx, n, append(list, m.checks()...)...)
}
