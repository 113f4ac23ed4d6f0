// Package report tells the leader how a node and its tasks are. Each part of the agent adds its own fields to a
// report.
package report

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	goruntime "runtime"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/agent/internal/usage"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	reportTimeout = 2 * time.Second // for one report
	// wireWait is how long a node that has started waits for its kernel to follow the cluster. After that it counts
	// as ready all the same.
	wireWait = 5 * time.Second
	// knownWait bounds AwaitKnown. A node is a member without its first report, and goes on sending it.
	knownWait = 10 * time.Second
)

// Managers is the call that a Reporter makes to the leader.
type Managers interface {
	Report(context.Context, *shoalv1.ReportRequest) (
		*shoalv1.ReportResponse, error)
}

// Config is what a Reporter knows from the beginning.
type Config struct {
	Node       func() spec.Node // returns this node as the managers list it
	CPUs       int              // cores that tasks can use; 0: those of this process
	Labels     map[string]string
	Assignment func() *assignment.Assignment
	Managers   Managers
	Log        *slog.Logger
}

// Tasks are the tasks of a node. See runner.Tasks.
type Tasks interface {
	Known() bool
	Statuses() map[string]spec.TaskStatus
	Storage() map[string][]spec.Storage
}

// Node is the running node that reports describe.
type Node struct {
	Tasks Tasks
	// Examined reports whether the node has found out what it can run.
	Examined func() bool
	// Failed returns the objects of virtual IPs and published ports that can't be set up.
	Failed func() []reconcile.ObjectStatus
	// Parts add their own fields to a report. They run after the applied index is read, so whoever sees a change
	// applied also sees what they found.
	Parts []func(*shoalv1.ReportRequest)
	// Reported gets each report with the leader's answer.
	Reported func(*shoalv1.ReportRequest, *shoalv1.ReportResponse)
	Evicted  func(reason string) // is called when the managers no longer know this node
	// Displaced is called when another machine, at an address, runs as this node.
	Displaced func(addr string)
}

// Reporter sends a node's reports, and remembers what the leader has acknowledged.
type Reporter struct {
	cfg      Config
	wake     chan struct{} // size 1
	assigned chan struct{} // size 1
	known    chan struct{} // closed when the leader knows what the node can run
	setKnown func()

	mu       sync.Mutex
	acked    map[string]spec.TaskStatus
	stored   map[string][]spec.Storage // that the leader has acknowledged
	halting  bool                      // the machine goes down
	began    time.Time                 // when the node started
	answered time.Time                 // when a manager last answered, or the node started
	follows  uint64                    // index of the newest assignment that the kernel follows
	rest     time.Duration             // for which the leader's next message may take
	asked    time.Time                 // since when a report waits for its answer; zero: none does
	withdraw context.CancelFunc        // ends the last report
	pace     pace

	last *shoalv1.ReportRequest // that the leader has acknowledged; only Run uses it
}

// New returns a Reporter. It sends nothing before Run.
func New(cfg Config) *Reporter {
	known := make(chan struct{})
	return &Reporter{cfg: cfg, wake: make(chan struct{}, 1), assigned: make(chan struct{}, 1),
		known: known, setKnown: sync.OnceFunc(func() { close(known) }), acked: map[string]spec.TaskStatus{}}
}

// AwaitKnown returns when the leader knows what the node can run. Until then it refuses tasks that need containers or
// WireGuard there.
func (r *Reporter) AwaitKnown(ctx context.Context) {
	select {
	case <-r.known:
	case <-ctx.Done():
	case <-time.After(knownWait):
		r.cfg.Log.Warn("the managers don't know yet what this node can run: see 'shoal doctor'")
	}
}

// Begin notes that the node starts. The managers' silence counts from now.
func (r *Reporter) Begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answered = time.Now()
	r.began = r.answered
}

// Wake has a report sent soon.
func (r *Reporter) Wake() { wake.Up(r.wake) }

// Resend has every task's status sent again: a new leader may not have what the last one was told.
func (r *Reporter) Resend() {
	r.mu.Lock()
	r.acked, r.stored = map[string]spec.TaskStatus{}, nil
	r.mu.Unlock()
	r.Wake()
}

// Halt tells the managers that the machine goes down, so that they replace its replicas at once.
func (r *Reporter) Halt() {
	r.mu.Lock()
	r.halting = true
	r.mu.Unlock()
	r.Wake()
}

// Run sends reports until ctx ends: when Wake is called, and as a sign of life. A node that rests makes its reports, too,
// but sends only those with news.
func (r *Reporter) Run(ctx context.Context, node Node) {
	timer := time.NewTimer(assignment.ReportInterval)
	defer timer.Stop()
	for due := time.Now().Add(assignment.ReportInterval); ; {
		waits, woken := time.Now().Before(due), false
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
			woken = true
		case <-timer.C:
			if waits {
				r.noteWaking(time.Since(due))
			}
		}
		if r.cfg.Assignment().IsLarge() && !sleep.Behind(ctx, assignment.ReportInterval/2) {
			return
		}
		select {
		case <-r.wake: // this report has it
			woken = true
		default:
		}
		wait := r.cfg.Assignment().ReportEvery()
		if !r.cfg.Assignment().IsLarge() { // so many nodes must not report at the same moment
			wait = sleep.UntilBeat(wait)
		}
		due = time.Now().Add(wait)
		timer.Reset(wait)
		if err := r.report(ctx, node, woken); err != nil && ctx.Err() == nil {
			r.cfg.Log.Debug("report failed", "error", err)
			if apierr.Removed(err) {
				node.Evicted(err.Error())
			} else if why := causeof.Error(err); why.Code == cause.RunsElsewhere {
				node.Displaced(why.Arg(cause.Address))
			}
			sleep.For(ctx, r.cfg.Assignment().Patience(100*time.Millisecond))
			wake.Up(r.wake)
		}
	}
}

// report sends one report, if it is wanted or has news.
func (r *Reporter) report(ctx context.Context, node Node, wanted bool) error {
	req, examined := r.describe(), node.Examined()
	req.TasksKnown = node.Tasks.Known() // before: what it says is in what follows
	sent := node.Tasks.Statuses()
	storage := node.Tasks.Storage() // after the statuses: the managers know a task's mounts when they hear of its start
	failed := node.Failed()
	r.mu.Lock()
	a := r.cfg.Assignment()
	req.Applied, req.Halting = r.follows, r.halting
	// Who sends requests to a node that is ready finds its published ports there.
	req.Wiring = r.follows == 0 && time.Since(r.began) < wireWait
	r.keepNews(sent)
	if a.ClusterLevel() < levels.V1_2 {
		storage = nil
	}
	req.Storage = storageNews(storage, r.stored)
	r.mu.Unlock()
	req.Faults = faultsOf(a, failed)
	for id, st := range sent {
		req.Tasks[id] = api.TaskStatus(st)
	}
	for _, add := range node.Parts {
		add(req)
	}
	if !wanted && r.Resting() && sameReport(req, r.last) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.Stretch(a.Patience(reportTimeout)))
	defer cancel()
	ended := r.ask(cancel)
	resp, err := r.cfg.Managers.Report(ctx, req)
	if ended(err); err != nil {
		return err
	}
	r.last = req
	node.Reported(req, resp)
	if examined {
		r.setKnown()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.acked, sent)
	r.stored = storage
	return nil
}

// storageNews returns the storage of the tasks that differs from what the leader has.
func storageNews(now, acked map[string][]spec.Storage) map[string]*shoalv1.TaskStorage {
	out := map[string]*shoalv1.TaskStorage{}
	for id, found := range now {
		if had, ok := acked[id]; !ok || !slices.Equal(had, found) {
			out[id] = &shoalv1.TaskStorage{Mounts: api.Storage(found)}
		}
	}
	return out
}

// describe returns a report with the facts about the machine.
func (r *Reporter) describe() *shoalv1.ReportRequest {
	n := r.cfg.Node()
	addrs := api.Node(n)
	return &shoalv1.ReportRequest{
		ListenAddr: addrs.GetListenAddr(), DataPathAddr: addrs.GetDataPathAddr(),
		Node: n.ID, Addr: n.Addr.String(), ControlPort: int32(n.ControlPort), GossipPort: int32(n.GossipPort),
		DataPath: n.DataPath, Platform: n.Platform, Level: state.Level, Build: n.Build, EngineLabels: r.cfg.Labels,
		NanoCpus: int64(cmp.Or(r.cfg.CPUs, goruntime.NumCPU())) * 1e9,
		Memory:   int64(min(usage.NodeMemory(), math.MaxInt64)),
		Tasks:    map[string]*shoalv1.TaskStatus{},
	}
}

// keepNews removes from statuses what the leader has already. r.mu is held.
func (r *Reporter) keepNews(statuses map[string]spec.TaskStatus) {
	for id := range r.acked {
		if _, ok := statuses[id]; !ok {
			delete(r.acked, id)
		}
	}
	maps.DeleteFunc(statuses, func(id string, st spec.TaskStatus) bool { return r.acked[id] == st || st.At == 0 })
}
