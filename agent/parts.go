package agent

import (
	"context"
	"path/filepath"

	"github.com/shoalnet/shoal/agent/internal/claims"
	"github.com/shoalnet/shoal/agent/internal/encryption"
	"github.com/shoalnet/shoal/agent/internal/images"
	"github.com/shoalnet/shoal/agent/internal/kernel"
	"github.com/shoalnet/shoal/agent/internal/mover"
	"github.com/shoalnet/shoal/agent/internal/nodeapi"
	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/agent/internal/paths"
	"github.com/shoalnet/shoal/agent/internal/renewal"
	"github.com/shoalnet/shoal/agent/internal/requestlog"
	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/agent/internal/tasknode"
	"github.com/shoalnet/shoal/agent/internal/usage"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/dns"
	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/trace"
)

// build creates the parts that need the node's complete identity, or gossip. It starts nothing.
func (m *member) build() {
	m.dns = dns.NewServer(dns.Config{Upstreams: m.cfg.Upstreams, Dial: m.cfg.Dial, Stale: m.cfg.DNSStale, Log: m.log})
	m.requests = requestlog.New(requestlog.Config{
		Reader: m.cfg.Requests, File: m.cfg.RequestsFile, Instance: m.cfg.Instance, Assignment: m.assignment, Log: m.log,
	})
	examiner, _ := m.cfg.Tracer.(trace.Examiner)
	m.tasks = runner.New(runner.Config{
		Runtime: m.cfg.Runtime, DNS: m.dns, Instance: m.cfg.Instance, HostAddr: m.ident.DataPath(),
		Search: m.cfg.SearchDomains, Count: m.requests.CountTask, Poll: m.cfg.Poll, Examiner: examiner,
		Owners: ownnet.Records(filepath.Join(m.cfg.DataDir, "own-networks")),
		Docker: m.cfg.Docker, DockerSocket: m.cfg.DockerSocket, DockerGroup: m.cfg.SocketGroup, Log: m.log,
	})
	m.taskNode = tasknode.New(tasknode.Config{
		Self: m.self, Assignment: m.assignment, Managers: m.client, Tasks: m.tasks, Gossip: m.g, Data: m.data,
		Reports: m.reports, Hear: m.hear,
	})
	m.kernel = &kernel.Reader{Data: m.data, Instance: m.cfg.Instance, DataPath: m.cfg.VIP.Name(), ReadDrops: m.cfg.Drops}
	m.traffic = &usage.Traffic{Tasks: m.tasks, Assignment: m.assignment}
	m.claims = claims.New(claims.Config{
		Cluster: m.ident.Cluster.ID, Node: m.ident.NodeID, DataDir: m.cfg.DataDir, Managers: m.client,
		Assignment: m.assignment, Changed: m.data.Wake, Log: m.log,
		Saved: m.files.Saved("address owners"),
	})
	m.paths = paths.New(paths.Config{
		Instance: m.cfg.Instance, Self: m.self, View: m.data.View, Failed: m.data.Overlay.Failed, Announce: m.g.SetPath,
		OpenProber: m.cfg.OpenProber, UnderlayMTU: m.cfg.UnderlayMTU, UnderlayDevices: m.cfg.UnderlayDevices,
		Unheard: m.cfg.Unheard, EncryptionPort: m.cfg.EncryptionPort, Log: m.log,
		Changed: func() { m.data.Wake(); m.reports.Wake() },
	})
	m.encryption = encryption.New(encryption.Config{
		EncryptionPort: m.cfg.EncryptionPort, WireGuard: m.cfg.WireGuard, WireGuardInstalled: m.cfg.WireGuardInstalled,
		Unheard: m.cfg.Unheard, All: m.ident.Cluster.Encrypt, Overlay: m.data.Overlay, Changed: m.reports.Wake,
		Keys: func() spec.Encryption { return m.assignment().Encryption() },
	})
	m.images = images.New(images.Config{
		Node: m.ident.NodeID, Store: m.cfg.Images, TTL: m.cfg.ImageTTL, Managers: m.client, Dial: m.dial,
		Changed: m.reports.Wake, Log: m.log,
	})
	m.mover = mover.New(mover.Config{
		Node: m.ident.NodeID, Store: m.cfg.Volumes, Managers: m.client, Dial: m.dial, Checkpoint: m.cache.Save, Log: m.log,
		Users: func(ctx context.Context, name string, running bool) ([]string, error) {
			return m.api.VolumeUsers(ctx, name, running)
		},
		Pull: func(ctx context.Context, c spec.Container) error {
			s := spec.TaskSpec{Container: c, Command: []string{"true"}} // an image may have no command
			_, err := m.cfg.Runtime.Prepare(ctx, runtime.Task{Spec: s, Executor: runtime.ExecutorOf(s)}, func(string) {})
			return err
		},
	})
	m.api = nodeapi.New(m.ctx, nodeapi.Config{
		Self: m.self, Assignment: m.assignment, Tasks: m.tasks, Runtime: m.cfg.Runtime,
		Images: m.cfg.Images, TellImages: m.images.Tell, Volumes: m.cfg.Volumes, Mover: m.mover,
		Kernel: m.kernel, Tracer: m.cfg.Tracer, Flows: m.cfg.Flows, Probe: m.paths.Probe, Requests: m.requests.Minutes,
		Doctor: func(ctx context.Context) *shoalv1.DoctorResponse { return m.doctor(ctx, false) },
		Locate: m.directory.ControlAddr, Nodes: m.byID.Transport, Log: m.log,
	})
	m.renewal = renewal.New(renewal.Config{
		DataDir: m.cfg.DataDir, Credentials: m.creds, Self: m.self, Latest: m.latest, Managers: m.client, Manager: m.manager,
		Announce: m.announce, Redial: m.peer.Redial, Refusal: m.fwd.Refusal, Changed: m.reports.Wake, Log: m.log,
		SetRole: func(role string) {
			m.mu.Lock()
			m.ident.Role = role
			m.mu.Unlock()
			m.saveIdentity()
		},
	})
}
