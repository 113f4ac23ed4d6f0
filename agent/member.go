package agent

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	goruntime "runtime"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	"github.com/shoalnet/shoal/agent/internal/cache"
	"github.com/shoalnet/shoal/agent/internal/claims"
	"github.com/shoalnet/shoal/agent/internal/directory"
	"github.com/shoalnet/shoal/agent/internal/disk"
	"github.com/shoalnet/shoal/agent/internal/encryption"
	"github.com/shoalnet/shoal/agent/internal/identity"
	"github.com/shoalnet/shoal/agent/internal/images"
	"github.com/shoalnet/shoal/agent/internal/kernel"
	"github.com/shoalnet/shoal/agent/internal/listen"
	"github.com/shoalnet/shoal/agent/internal/manager"
	"github.com/shoalnet/shoal/agent/internal/metrics"
	"github.com/shoalnet/shoal/agent/internal/mover"
	"github.com/shoalnet/shoal/agent/internal/nodeapi"
	"github.com/shoalnet/shoal/agent/internal/paths"
	"github.com/shoalnet/shoal/agent/internal/renewal"
	"github.com/shoalnet/shoal/agent/internal/report"
	"github.com/shoalnet/shoal/agent/internal/requestlog"
	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/agent/internal/tasknode"
	"github.com/shoalnet/shoal/agent/internal/usage"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/api/shoal/v1/shoalv1connect"
	"github.com/shoalnet/shoal/control"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/dataplane"
	"github.com/shoalnet/shoal/dns"
	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// member is the node's life in one cluster.
type member struct {
	cfg   Config
	ident *identity.Identity // written by the member's owner only
	log   *slog.Logger

	listener *net.TCPListener // control port
	creds    *peer.Credentials
	peer     *peer.Peer   // this node among the others
	raft     *peer.Conns  // raft's share of the port
	http     net.Listener // the API's share of it
	fwd      *control.Forwarder
	client   shoalv1connect.ControlClient // by way of fwd
	byID     *http.Client                 // calls nodes by their IDs

	g          *gossip.Gossip
	tasks      *runner.Tasks
	images     *images.Keeper
	mover      *mover.Mover // nil: the node has no volumes
	dns        *dns.Server
	kernel     *kernel.Reader
	traffic    *usage.Traffic
	encryption *encryption.Status
	api        *nodeapi.Server
	doctor     func(ctx context.Context, full bool) *shoalv1.DoctorResponse
	manager    *manager.Host
	files      *disk.Files
	reports    *report.Reporter
	renewal    *renewal.Renewer
	taskNode   *tasknode.Node
	data       *dataplane.Dataplane

	cache    *cache.File
	paths    *paths.Watcher
	claims   *claims.Verifier
	metrics  *metrics.Registry // the agent's; nil: none
	requests *requestlog.Log
	evicted  func(reason string) // told once when the managers no longer know this node

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	saveMu sync.Mutex // one writer of each file at a time

	directory *directory.Directory

	mu       sync.Mutex
	assigned *assignment.Assignment
	fresh    bool // assigned came from the managers since the start
}

// newMember opens the control port. Nothing is started.
func newMember(cfg Config, ident *identity.Identity, creds *peer.Credentials, log *slog.Logger) (*member, error) {
	addr := netip.AddrPortFrom(ident.Listen(), uint16(ident.ControlPort))
	ln, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(addr))
	if err != nil {
		return nil, listen.Explain("control", "tcp", addr, "--control-port", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &member{cfg: cfg, ident: ident, creds: creds, log: log, listener: ln, ctx: ctx, cancel: cancel}
	m.directory = directory.New(directory.Config{
		Node: ident.NodeID, Assignment: m.assignment, Log: log,
		SavedManagers: func() []string { return m.self().Managers },
		Manager:       func() *control.Manager { return m.manager.Current() },
		Changed:       func() { m.reports.Wake() },
	})
	m.peer = peer.New(peer.Config{Credentials: creds, Standing: m.directory.Standing, Log: log, Own: netip.AddrPortFrom(ident.Addr, uint16(ident.ControlPort)), OwnAt: addr})
	patience := func(usual time.Duration) time.Duration { return m.assignment().Patience(usual) }
	m.fwd = control.NewForwarder(control.ForwarderConfig{NodeID: ident.NodeID, Peer: m.peer, Managers: m.directory.ManagerAddrs, Patience: patience, Log: log})
	m.byID = m.peer.NodesBy(m.directory.ControlAddr)
	m.files = disk.NewFiles(log)
	m.cache = cache.New(cache.Config{
		DataDir: cfg.DataDir, Self: m.self, Latest: m.latest, Log: log,
		Saved: m.files.Saved("assignment"),
	})
	m.data = dataplane.New(dataplane.Config{Self: ident.NodeID, Instance: cfg.Instance, Overlay: cfg.Overlay, VIP: cfg.VIP, Ingress: cfg.Ingress, FastPath: cfg.FastPath, Sockets: cfg.Sockets, Policy: cfg.Policy,
		Watch: cfg.WatchKernel, Poll: cfg.Poll, Sources: sources{m}, OnPass: func(plane string, p reconcile.Pass) { m.metrics.Passed(plane, p); m.encryption.Observed() }, Log: log})
	// By way of the agent's own socket, as every other client: the forwarder
	// behind it finds the leader. Compressing assignments would take a fifth of the leader's time.
	m.client = shoalv1connect.NewControlClient(m.fwd.Shortcut(peer.UnixClient(cfg.Socket)), "http://shoal", connect.WithAcceptCompression("gzip", nil, nil))
	m.reports = report.New(report.Config{
		Node: func() spec.Node { return m.node("") }, CPUs: cfg.CPUs, Labels: cfg.Labels, Assignment: m.assignment,
		Managers: m.client, Log: log,
	})
	m.manager = manager.New(ctx, manager.Config{
		DataDir: cfg.DataDir, Self: m.self, Managers: m.client, Serve: m.fwd.SetManager, Changed: m.reports.Wake, Log: log,
		NodeName: func(id string) string { return m.assignment().NodeName(id) },
		Base: func() control.ManagerConfig {
			return control.ManagerConfig{
				Node: m.node(spec.RoleManager), Peer: m.peer, RaftListener: m.raft, Liveness: m.directory.Liveness,
				Present: paths.Present, Tuning: control.Tuning{LargeAbove: cfg.LargeAbove}, HostRoutes: cfg.HostRoutes, Log: log,
			}
		},
	})
	m.http, m.raft = m.peer.Listen(ln) // last, because a handshake asks the directory, and that asks the manager
	return m, nil
}

// serve starts HTTP on the control port.
func (m *member) serve(h http.Handler) {
	srv := m.peer.Server(h, m.log, nil)
	m.wg.Go(func() {
		if err := srv.Serve(m.http); err != nil && m.ctx.Err() == nil {
			m.log.Error("control port closed", "error", err)
		}
	})
	m.wg.Go(func() {
		<-m.ctx.Done()
		// Streams last as long as their peers like: they are cut.
		srv.Close()
	})
}

// latest returns the newest assignment, and whether the managers have sent it since the agent started.
func (m *member) latest() (*assignment.Assignment, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.assigned, m.fresh
}

// assignment returns the newest assignment, or nil.
func (m *member) assignment() *assignment.Assignment {
	a, _ := m.latest()
	return a
}

// self returns who this node is now.
func (m *member) self() identity.Identity {
	m.mu.Lock()
	defer m.mu.Unlock()
	return *m.ident
}

// role is this node's, which the managers may change.
func (m *member) role() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ident.Role
}

// name is this node's, which the managers may change.
func (m *member) name() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ident.Name
}

// node is this node as the managers list it.
func (m *member) node(role string) spec.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.asNode(role)
}

// asNode is node with m.mu held.
func (m *member) asNode(role string) spec.Node {
	id := m.ident
	return spec.Node{ID: id.NodeID, Name: id.Name, Number: id.Number, Role: role, Availability: spec.AvailabilityActive,
		Addr: id.Addr, ListenAddr: id.ListenAddr, DataPathAddr: id.Reached(), ControlPort: id.ControlPort, GossipPort: id.GossipPort, DataPath: m.cfg.VIP.Name(), Platform: platform,
		Level: state.Level, Build: m.cfg.Version}
}

// start begins the node's work, once ident is complete.
func (m *member) start() error {
	m.loadAssignment()
	g, err := gossip.Open(gossip.Config{
		NodeID: m.ident.NodeID, Name: m.ident.Name, Number: m.ident.Number, Role: m.ident.Role, Cluster: m.ident.Cluster.ID,
		Addr: m.ident.Addr, Bind: m.ident.Listen(), Port: m.ident.GossipPort, ControlPort: m.ident.ControlPort, DataDir: m.cfg.DataDir, Log: m.log,
		Tuning: m.cfg.Gossip, Present: paths.Present, Keys: m.assignment().GossipKeys(), Signer: m.creds.Signer(),
	})
	if err != nil {
		return err
	}
	m.g = g
	m.directory.Use(g)
	m.build()
	m.requests.Load()
	m.run(m.requests.Run)
	m.tasks.Begin(m.ctx, m.taskNode)

	m.wg.Go(func() {
		if err := g.Run(m.ctx); err != nil && m.ctx.Err() == nil {
			m.log.Error("gossip stopped", "error", err)
		}
	})
	m.directory.TellGossip()
	m.joinKnown()
	m.reports.Begin()
	m.wg.Go(func() { m.tasks.Run(m.ctx, m.ident.NodeID, m.latest) })
	m.wg.Go(func() { m.data.Run(m.ctx, g) })
	stream := &assignment.Stream{
		Node: m.ident.NodeID, Managers: m.client, Latest: m.latest, Replaced: m.fwd.Replaced,
		Answered: m.reports.Answered, Opened: m.reports.Resend, Take: m.assign, Evicted: m.evicted, Log: m.log,
	}
	m.run(stream.Run)
	m.run(m.cache.Run)
	m.wg.Go(func() { m.reports.Follow(m.ctx, m.applied) })
	m.wg.Go(func() { m.reports.Run(m.ctx, m.reported()) })
	m.run(m.renewal.Run)
	m.wg.Go(func() { m.files.Retry(m.ctx, func() { m.saveIdentity(); m.cache.Save() }) })
	m.run(func(ctx context.Context) {
		m.sweepVolumes() // before the node reports that it runs containers
		m.images.Run(ctx)
	})
	m.run(m.mover.Run)
	m.run(m.paths.Run)
	m.run(m.claims.Run)
	m.run(m.claims.Keep)
	return nil
}

// run starts a loop that ends with the member.
func (m *member) run(loop func(context.Context)) { m.wg.Go(func() { loop(m.ctx) }) }

// stop ends every goroutine of the member, and leaves tasks and kernel state.
func (m *member) stop() {
	m.cancel()
	m.listener.Close()
	m.peer.Close()
	m.wg.Wait()
	m.manager.Wait()
	m.peer.Close() // what was dialed meanwhile
	if m.tasks != nil {
		m.tasks.Wait()
		m.dns.Close()
	}
}

// platform is what images for this node are for (OCI image index, GOOS/GOARCH).
const platform = goruntime.GOOS + "/" + goruntime.GOARCH

// dial returns a client for the images and volumes of another node. It asks for no compression: most layers are
// compressed already, and a local network is faster than gzip.
func (m *member) dial(node string) shoalv1connect.NodeClient {
	return shoalv1connect.NewNodeClient(m.byID, "http://"+node, connect.WithAcceptCompression("gzip", nil, nil))
}

// sweepVolumes removes the volumes that a crash has left half made or half removed.
func (m *member) sweepVolumes() {
	if m.cfg.Volumes == nil {
		return
	}
	if err := m.cfg.Volumes.Sweep(); err != nil {
		m.log.Warn("can't remove volumes left by a crash", "error", err)
	}
}
