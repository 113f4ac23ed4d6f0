package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"os"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/address"
	"github.com/shoalnet/shoal/agent/internal/disk"
	"github.com/shoalnet/shoal/agent/internal/health"
	"github.com/shoalnet/shoal/agent/internal/journal"
	"github.com/shoalnet/shoal/agent/internal/manager"
	"github.com/shoalnet/shoal/agent/internal/nodeapi"
	"github.com/shoalnet/shoal/agent/internal/paths"
	"github.com/shoalnet/shoal/agent/internal/solo"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	meshnode "github.com/shoalnet/shoal/internal/feature/mesh/onnode"
	usersnode "github.com/shoalnet/shoal/internal/feature/users/onnode"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/cache"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Agent is one node's process. Make it with New, run it with Run.
type Agent struct {
	cfg     Config
	log     *slog.Logger
	lock    *disk.DirLock
	evict   chan string
	restart chan address.End
	metrics *metrics.Registry
	journal *journal.Journal

	mu      sync.RWMutex     // held over init, join and leave; who only looks holds it for reading
	memberR sync.RWMutex     // guards what follows, which only the holder of mu changes
	member  *member          // nil: in no cluster
	ident   *identity.Keeper // the last member's, until setIdentity
	unfit   error            // why there is no member though ident names a cluster
	// startErr is why the member does not start yet; nil: it runs, or nothing has failed.
	startErr error
}

// New locks the data directory and reads who this node is.
func New(cfg Config) (*Agent, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := disk.LockDir(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	ident, err := identity.Load(cfg.DataDir, cfg.NodeName, identity.HostName, cache.Spare(cfg.DataDir), cfg.Log)
	var unfit error
	if err != nil && ident != nil {
		// It runs on, so that a person who asks it is told, and the node can leave.
		unfit, err = err, nil
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	if cfg.NodeName != "" && ident.Name != cfg.NodeName {
		cfg.Log.Warn("ignoring --node-name, because the node is in a cluster; rename it with 'shoal node update --name'", "name", ident.Name, "node_name_flag", cfg.NodeName)
	}
	if ident.Host == "" { // this notes the present one, and keeps the name
		ident = ident.Renamed(cfg.NodeName, identity.HostName)
	}
	a := &Agent{cfg: cfg, log: cfg.Log.With("node", ident.Name), lock: lock, evict: make(chan string, 1),
		restart: make(chan address.End, 1)}
	a.setIdentity(ident)
	a.unfit = unfit
	a.metrics = metrics.New(cfg.Version, a.collect, a.log)
	a.journal = &journal.Journal{}
	a.cfg.gate = usersnode.New(usersnode.Config{
		Socket: cfg.Socket, Docker: cfg.DockerFor, Log: a.log,
		Self: a.identity,
		Manager: func() usersnode.Manager {
			m := a.current()
			if m == nil {
				return nil
			}
			if own := m.manager.Current(); own != nil { // a nil pointer in the interface would pass for a manager
				return own
			}
			return nil
		},
	})
	if cfg.Volumes != nil {
		cfg.Volumes.Changed = a.journal.Volume
	}
	return a, nil
}

// Run serves until ctx ends. Tasks and the network go on without it, and are
// adopted by the next Run.
func (a *Agent) Run(ctx context.Context) error {
	defer a.lock.Close()
	ln, err := listen.Unix("--socket", a.cfg.Socket)
	if err != nil {
		return err
	}
	if err := listen.GiveToGroup(a.cfg.Socket, a.cfg.SocketGroup); err != nil {
		ln.Close()
		return err
	}
	srv := peer.New(peer.Config{Log: a.log}).Server(a.cfg.gate.Local(a.handler(true)), a.log, func() peer.Caller {
		id := a.identity()
		return peer.Caller{Kind: peer.Local, ID: id.NodeID, Cluster: id.Cluster.ID}
	})
	srv.ConnContext = listen.Identify(access.ViaSocket, srv.ConnContext)
	id := a.identity()
	resume := id.Cluster.ID != ""
	if resume {
		a.mu.Lock() // no init, join or leave in between
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := srv.Serve(ln); err != nil && !errors.Is(err, http.ErrServerClosed) {
			a.log.Error("API socket closed", "error", err)
		}
	})
	mctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		srv.Close()
		wg.Wait()
	}()
	wg.Go(func() { a.cfg.gate.Run(mctx) })
	if err := errors.Join(a.metrics.Serve(mctx, &wg, a.cfg.MetricsAddr), a.servePage(mctx, &wg)); err != nil {
		if resume {
			a.mu.Unlock()
		}
		return err
	}
	if err := a.serveDocker(mctx, &wg); err != nil && a.cfg.DockerOptional {
		a.log.Warn("not serving Docker's API; choose another socket with --docker-socket", "error", err)
	} else if err != nil {
		if resume {
			a.mu.Unlock()
		}
		return err
	}
	if a.cfg.Ready != nil {
		a.cfg.Ready()
	}
	a.log.Info("agent started", "id", id.NodeID, "version", a.cfg.Version, "socket", a.cfg.Socket,
		"data_path", a.cfg.VIP.Name(), "data_path_reason", a.cfg.VIPReason)
	if resume {
		err := a.resume(ctx, nil)
		a.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if names := a.strays(ctx); len(names) > 0 {
		a.log.Error("this node is in no cluster, but tasks of an earlier one still run", "tasks", spec.Few(names), "hint", straysHint)
	}
	for {
		select {
		case <-ctx.Done():
			a.mu.Lock()
			defer a.mu.Unlock()
			halts := a.cfg.GoesDown != nil && a.cfg.GoesDown()
			if m := a.current(); m != nil {
				if halts {
					m.halt()
				}
				a.setMember(nil)
				m.stop()
			}
			if halts {
				a.log.Info("agent and tasks stopped")
			} else {
				a.log.Info("agent stopped; tasks continue")
			}
			return nil
		case s := <-a.restart:
			if err := a.replace(ctx, s); err != nil && ctx.Err() == nil {
				return err
			}
		case why := <-a.evict:
			if a.current() == nil || !a.mu.TryRLock() {
				continue // it leaves already, or has left
			}
			a.mu.RUnlock()
			a.log.Warn("the managers removed this node from the cluster: leaving", "reason", why)
			if err := a.leave(ctx, leaving{force: true, deletes: true, unasked: true}); err != nil {
				a.log.Error("can't leave the cluster", "error", err)
			}
		}
	}
}

// replace stops a member whose address has changed, or belongs to another machine. Tasks continue.
func (a *Agent) replace(ctx context.Context, s address.End) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.current()
	if m == nil || m.address != s.Of {
		return nil
	}
	a.setMember(nil)
	m.stop()
	a.memberR.Lock()
	a.unfit = s.Err
	a.memberR.Unlock()
	return a.resume(ctx, m.manager)
}

// resume continues the life in the cluster of node.json. The addresses may take a while to come up after a boot. a.mu is
// held, but not between two tries, so that the node can leave. before is that of the stopped member, or nil.
func (a *Agent) resume(ctx context.Context, before *manager.Host) error {
	if a.unfit != nil {
		a.log.Error("can't start this node's cluster services", "error", a.unfit)
		return nil
	}
	creds, err := identity.LoadCredentials(a.cfg.DataDir, a.identity(), a.log)
	if err != nil {
		// It runs on, so that the node can leave.
		a.log.Error("can't start this node's cluster services", "error", err)
		a.memberR.Lock()
		a.unfit = err
		a.memberR.Unlock()
		return nil
	}
	var m *member
	var lost *address.LostError
	machine := address.Machine{Flag: a.cfg.AdvertiseAddr, Addrs: address.Only(a.cfg.Origin), Assignment: sync.OnceValue(func() *assignment.Assignment {
		return cache.New(cache.Config{DataDir: a.cfg.DataDir, Self: a.ident.Get, Log: a.log}).Load()
	})}
	for try := 0; ; try++ {
		id := *a.identity()
		// A copy of a disk doesn't take over when the original pauses.
		taken := errors.As(err, &lost) && lost.Taken
		if id.Solo {
			err = solo.Place(ctx, &id)
			a.setIdentity(&id)
		} else if try == 0 && meshnode.RunsElsewhere(ctx, id, creds) {
			err = &address.LostError{Node: id.Name, Addr: id.Addr, Taken: true}
		} else if !taken {
			if err = machine.Settle(ctx, &id, creds, paths.Present, a.cfg.DataDir, a.log); err == nil {
				a.setIdentity(&id)
			}
		}
		if err == nil {
			if m, err = a.newMember(a.identity(), creds); err == nil {
				break
			}
		}
		if try == 0 {
			a.log.Error("can't start this node's cluster services; retrying", "error", err)
		}
		if gone, ok := errors.AsType[*listen.NotLocalError](err); ok {
			err = &address.LostError{Node: id.Name, Addr: gone.Addr}
		}
		a.setStartError(err)
		a.mu.Unlock()
		more := (try < 30 || taken) && sleep.For(ctx, time.Second)
		a.mu.Lock()
		if a.identity().Cluster.ID == "" || a.current() != nil {
			a.setStartError(nil)
			return nil // it left, and may have joined again
		}
		if !more {
			return err
		}
	}
	a.setStartError(nil)
	m.serve(a.handler(false))
	if a.identity().Role == spec.RoleManager {
		m.manager.Resume(before)
	}
	if err := m.start(); err != nil {
		m.stop()
		return err
	}
	a.setMember(m)
	return nil
}

func (a *Agent) current() *member {
	a.memberR.RLock()
	defer a.memberR.RUnlock()
	return a.member
}

// setMember makes a member and its identity the node's. With nil, the identity stays.
func (a *Agent) setMember(m *member) {
	a.memberR.Lock()
	if a.member = m; m != nil {
		a.ident, a.unfit = m.self, nil
	}
	a.memberR.Unlock()
}

func (a *Agent) setStartError(err error) {
	a.memberR.Lock()
	a.startErr = err
	a.memberR.Unlock()
}

// identity returns a copy, because the managers may rename the node at any time.
func (a *Agent) identity() *identity.Identity {
	a.memberR.RLock()
	defer a.memberR.RUnlock()
	return new(a.ident.Get())
}

func (a *Agent) setIdentity(id *identity.Identity) {
	a.memberR.Lock()
	a.ident, a.unfit = identity.NewKeeper(id, a.cfg.DataDir, nil), nil // only members update it
	a.memberR.Unlock()
}

// errNoCluster answers what needs a cluster.
var errNoCluster = connect.NewError(connect.CodeFailedPrecondition,
	errors.New("this node is in no cluster: run 'shoal init' to create one, or 'shoal join' to join one"))

// noMember says why there is no member.
func (a *Agent) noMember() error {
	a.memberR.RLock()
	defer a.memberR.RUnlock()
	if a.unfit != nil {
		return connect.NewError(connect.CodeFailedPrecondition, a.unfit)
	}
	return errNoCluster
}

// startWait is how long a call waits for an agent that is in a cluster, and starts.
const startWait = 30 * time.Second

// need is the member, once it has started: an agent that was only just started is
// in its cluster all the same.
func (a *Agent) need(ctx context.Context) (*member, error) {
	for limit := time.Now().Add(startWait); ; {
		if m := a.current(); m != nil {
			return m, nil
		}
		id := a.identity()
		a.memberR.RLock()
		unfit := a.unfit != nil
		a.memberR.RUnlock()
		if id.Cluster.ID == "" || unfit {
			return nil, a.noMember()
		}
		if time.Now().After(limit) || !sleep.For(ctx, 10*time.Millisecond) {
			return nil, connect.NewError(connect.CodeUnavailable, fmt.Errorf("node %s is in cluster %s, but its agent is still starting: see the agent's log", id.Name, id.Cluster.ID))
		}
	}
}

// handler serves the API: all of it on the unix socket, all but Local on the
// network.
func (a *Agent) handler(local bool) http.Handler {
	mux := http.NewServeMux()
	inCluster := func(part func(*member) http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			m, err := a.need(r.Context())
			if err != nil {
				_ = connect.NewErrorWriter().Write(w, r, err)
				return
			}
			part(m).ServeHTTP(w, r)
		}
	}
	managers := inCluster(func(m *member) http.Handler { return m.fwd })
	mux.HandleFunc("/shoal.v1.Control/", func(w http.ResponseWriter, r *http.Request) {
		if a.identity().Solo && !solo.Serves(r.URL.Path) {
			_ = connect.NewErrorWriter().Write(w, r, errNoCluster)
			return
		}
		managers(w, r)
	})
	node := inCluster(func(m *member) http.Handler { return m.api })
	outside := nodeapi.New(context.Background(), nodeapi.Config{
		Self: func() identity.Identity { return *a.identity() }, Images: a.cfg.Images, Volumes: a.cfg.Volumes,
		TellImages: func(context.Context) {}, Journal: a.journal, Log: a.log,
	})
	mux.HandleFunc("/shoal.v1.Node/", func(w http.ResponseWriter, r *http.Request) {
		if local && a.identity().Cluster.ID == "" && nodeapi.ServesOutside(r) {
			outside.ServeHTTP(w, r)
			return
		}
		node(w, r)
	})
	mux.Handle("POST "+peer.GreetingPath, inCluster(func(m *member) http.Handler { return m.finder }))
	mux.Handle("POST "+peer.MeshPath, inCluster(func(m *member) http.Handler { return m.mesh }))
	health.Register(mux, func() *spec.View {
		if m := a.current(); m != nil {
			return m.data.View()
		}
		return nil
	})
	if local {
		mux.Handle(rpc.NewLocalHandler(&localAPI{a}, peer.CompressLarge(),
			connect.WithInterceptors(a.cfg.gate.Interceptor(nil))))
		// Who may use the socket may look where the agent's time goes.
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
		mux.Handle("GET "+peer.MetricsPath, a.metrics.Handler())
	}
	return mux
}

// Heard tells how much a node has heard of its cluster.
type Heard struct {
	Assignment uint64 // Raft index of the newest
	Endpoints  uint64 // gossip messages that brought news of other nodes' endpoints
}

// Heard returns the zero Heard while the node is in no cluster.
func (a *Agent) Heard() (h Heard) {
	m := a.current()
	if m == nil {
		return h
	}
	if assigned := m.assigned.Get(); assigned != nil {
		h = Heard{assigned.Index, m.g.Stats().Deltas}
	}
	return h
}
