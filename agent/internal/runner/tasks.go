// Package runner moves the tasks of a node through their lives. [Tasks] has one runner for each task, and
// that runner alone decides what the node says of the task, in gossip and to the managers.
package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/dataplane"
	"github.com/shoalnet/shoal/dns"
	"github.com/shoalnet/shoal/internal/findings"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/trace"
)

const dnsPort = 53 // RFC 1035 section 4.2

// Bounds of the steps of a task's life. Each is a bound on waiting for others,
// after which the task goes on without them. takeTimeout and DrainTimeout are long:
// to go on before a node's balancer follows is to lose what that node's clients
// send. A node that is declared dead, 2 to 3 s after its last sign of life, and 12 s
// if only its agent is dead, is waited for no more; so what is waited for are nodes
// that live and are slow.
const (
	wireSlowly   = 2 * time.Minute        // when there is none but want of time
	routeTimeout = 300 * time.Millisecond // for the other nodes' routes to it: none sends it traffic before it has one, see hold
	takeTimeout  = 15 * time.Second       // for every node's balancer to choose it, before it is said to run
	leftTimeout  = 2 * time.Second        // the same, once the node has left the cluster and nobody answers it
	DrainTimeout = 30 * time.Second       // for every node's balancer to stop choosing it, before it is stopped
	// inFlight is for what a balancer has sent to a replica before it let go of it, and
	// the replica has yet to accept: packets on the way, or in a busy kernel's queues.
	inFlight      = 100 * time.Millisecond
	readyTimeout  = 3 * time.Second       // for its program to listen
	readyFirst    = 2 * time.Millisecond  // between the first two looks at it; doubled from look to look
	ReadyInterval = 15 * time.Millisecond // and at most
)

// Node is what a runner needs of the rest of the agent.
type Node interface {
	// Publish makes what the runners now say known: to gossip at once, to the
	// View soon. It does not wait.
	Publish()
	// PublishStatus is publish for a change that concerns only the managers.
	PublishStatus()
	// Wired waits until the task's interfaces and routes are as wanted.
	Wired(ctx context.Context, t spec.Task) error
	// Blobs are secrets and configs by their IDs, in that order.
	Blobs(ctx context.Context, ids []string) ([]spec.Blob, error)
	// TemplateContext is what the templates of a task see.
	TemplateContext(t spec.Task) (spec.TemplateContext, error)
	// Network is what the managers said of a network.
	Network(id string) (spec.Network, bool)
	// Alone tells that no manager has answered for a while, none knows of this end of a
	// task, and its service would have it replaced; and how long after that end.
	Alone(t spec.Task, end spec.TaskStatus) (delay time.Duration, ok bool)
	// Served tells whether another replica of a task's service takes connections.
	Served(t spec.Task) bool
	// Settled waits until this node and every live one has applied what was
	// published before the call.
	Settled(ctx context.Context) error
	// SettledFor is settled for the nodes that have a network of the task.
	SettledFor(ctx context.Context, t spec.Task) error
}

// Config is what the tasks of a node run with.
type Config struct {
	Runtime  runtime.Runtime
	DNS      *dns.Server
	Instance string          // prefix of the names of namespaces
	HostAddr netip.Addr      // of this node, for host.shoal.internal
	Search   func() []string // returns the node's search domains
	// Count reads a task's counters before its namespace is removed. It may be nil.
	Count    func(spec.Task, time.Time)
	Poll     time.Duration // between checks that programs still listen; 0: a second
	Owners   ownnet.Records
	Examiner trace.Examiner // may be nil

	Docker       http.Handler // answers Docker's clients in tasks; nil: nobody does
	DockerSocket string       // of the agent; empty: it has none
	DockerGroup  string       // that may use such sockets, too

	Log *slog.Logger
}

// Tasks owns the runners of this node, one per task.
type Tasks struct {
	cfg  Config
	node Node
	log  *slog.Logger
	rt   runtime.Runtime

	began   time.Time
	ctx     context.Context    // of the tasks' name servers
	work    context.Context    // of every runner; it ends with ctx, or before it by freeze
	endWork context.CancelFunc // of work
	wg      sync.WaitGroup     // name servers
	busy    sync.WaitGroup     // runners

	mu       sync.Mutex
	runners  map[string]*runner
	adopted  bool
	assigned bool // by the managers, since this agent started
	left     bool // the node is out of the cluster: see StopAll
}

// runner moves one task through its life. Its fields are guarded by Tasks.mu.
type runner struct {
	*Tasks
	id   string
	wake chan struct{} // size 1: task, or the program's state, changed

	task     spec.Task      // of the run that is made, or was last
	asked    *spec.TaskSpec // task.Spec before its image filled it in; nil: that was never done
	next     *spec.Task     // as the managers want it, when that is a further run
	forgoten bool           // the managers have no record of it: stop and remove
	status   spec.TaskStatus
	sandbox  *spec.Sandbox
	ns       string              // the namespace of this run: the task may have another name by now
	endpoint *spec.EndpointState // nil: not announced
	adopting bool                // it has not looked at the program yet
	stopDNS  context.CancelFunc
	// stopDocker ends what answers at the task's socket of Docker's API; nil: it has none.
	stopDocker context.CancelFunc
	asker      atomic.Pointer[dns.Asker]
	detached   uint64 // attachments that left up to this version are off the network
	fit        fitness
	backend    backendState  // of an attached container
	heard      bool          // who ran it in the foreground knows of its end, or is gone
	fell       bool          // its program ended by itself, while this agent ran
	pause      time.Duration // before it was last started again
	pausing    sync.Mutex    // held by who freezes it, or has it go on, and by health checks
	endCheck   func()        // ends a health check; nil: there was none yet

	named *hostsLine // what the task's hosts file says of it; nil: not known. Of run only
}

// hostsLine is what a hosts file says of its task.
type hostsLine struct {
	name  string
	addrs []netip.Addr
}

// attachments are the networks that the task is to be wired to: those it is on,
// and those it is leaving that still drain. Tasks.mu is held.
func (r *runner) attachments() []spec.Attachment {
	if !slices.ContainsFunc(r.task.Attachments, func(a spec.Attachment) bool { return len(a.Addrs) == 0 || a.Leaving != 0 }) {
		return withoutIPv6(r.task.Spec, r.task.Attachments) // which are replaced, never changed
	}
	var out []spec.Attachment
	for _, a := range r.task.Attachments {
		if len(a.Addrs) > 0 && (a.Leaving == 0 || a.Leaving > r.detached) {
			out = append(out, a)
		}
	}
	return withoutIPv6(r.task.Spec, out)
}

// keptTask is what the runtime keeps of a task, for adoption.
type keptTask struct {
	spec.Task
	Asked *spec.TaskSpec `json:"asked,omitempty"` // see runner
}

func encodeTask(t spec.Task, asked *spec.TaskSpec) []byte {
	b, err := json.Marshal(keptTask{t, asked})
	if err != nil {
		panic(err) // plain values: can't fail
	}
	return b
}

// adopt makes a runner for every task the runtime still has. It is called once,
// before the first assign. Of known tasks what the managers last wanted of them
// counts: what the runtime kept is of their start. But what they are known to have
// wanted of an earlier run does not, as the cache may be older than the start.
func (m *Tasks) adopt(ctx context.Context, known []spec.Task) error {
	have, err := m.rt.List(ctx)
	if err != nil {
		return fmt.Errorf("find running tasks: %w", err)
	}
	var ids []string
	for _, st := range have {
		ids = append(ids, st.ID)
	}
	if err := m.cfg.Owners.Keep(ids); err != nil {
		m.log.Warn("can't remove the records of tasks that are gone", "error", err)
	}
	for _, st := range have {
		var kept keptTask
		err := json.Unmarshal(st.Data, &kept)
		t := kept.Task
		if err != nil || t.ID != st.ID {
			m.log.Error("removing a task with an unreadable record", "task", st.Name, "error", err)
			if err := m.rt.Remove(ctx, st.ID); err != nil {
				return err
			}
			continue
		}
		if i := slices.IndexFunc(known, func(k spec.Task) bool { return k.ID == t.ID && k.Run >= t.Run }); i >= 0 {
			t.Desired, t.Attachments, t.Ports, t.Name, t.Stopping = known[i].Desired, known[i].Attachments, known[i].Ports, known[i].Name, known[i].Stopping
			t.Unready = known[i].Unready
		}
		m.log.Info("adopting task", "task", t.Name, "state", st.State, "pid", st.PID)
		m.start(t, kept.Asked, &st)
	}
	m.mu.Lock()
	m.adopted = true
	m.mu.Unlock()
	return nil
}

// Assign brings the runners in line with an assignment: new tasks get a runner,
// known ones their new desired state. Only a fresh assignment, one that comes
// from the managers now, may end what it does not name, or an earlier run of it does.
func (m *Tasks) Assign(self string, assigned []spec.Task, fresh bool) {
	named := map[string]bool{}
	rewired := false
	for _, t := range assigned {
		if t.Node != self {
			continue
		}
		named[t.ID] = true
		m.mu.Lock()
		r := m.runners[t.ID]
		if r != nil && (fresh || t.Run >= r.task.Run) {
			rewired = r.heed(t) || rewired
		}
		m.mu.Unlock()
		if r == nil && !t.Status.Released {
			m.start(t, nil, nil)
		}
	}
	if rewired {
		m.node.Publish()
	}
	if !fresh {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.assigned = true
	for id, r := range m.runners {
		if !named[id] && !r.forgoten {
			r.forgoten = true
			r.kick()
		}
	}
}

// heed takes up what the managers want of the task, and tells whether its networks or its
// name are others. Tasks.mu is held.
func (r *runner) heed(t spec.Task) bool {
	r.task.Desired, r.task.Status, r.task.Stopping = t.Desired, t.Status, t.Stopping
	if r.next = nil; t.Run > r.task.Run {
		// The run that ends keeps what it has.
		r.next = &t
		r.kick()
		return false
	}
	if t.Service == "" { // what may change while it runs; the node has been told before
		r.task.Spec.Resources, r.task.Spec.Restart = t.Spec.Resources, t.Spec.Restart
		if a := r.asked; a != nil && (a.Resources != t.Spec.Resources || a.Restart != t.Spec.Restart) {
			asked := a.Clone() // others read the one that there is
			asked.Resources, asked.Restart = t.Spec.Resources, t.Spec.Restart
			r.asked = &asked
		}
	}
	// A later pull uses the service's present login.
	r.task.Spec.RegistryAuth, r.task.Spec.Pull = t.Spec.RegistryAuth, t.Spec.Pull
	if a := r.asked; a != nil && (a.RegistryAuth != t.Spec.RegistryAuth || a.Pull != t.Spec.Pull) {
		asked := a.Clone()
		asked.RegistryAuth, asked.Pull = t.Spec.RegistryAuth, t.Spec.Pull
		r.asked = &asked
	}
	changed := r.task.Name != t.Name || !reflect.DeepEqual(r.task.Attachments, t.Attachments)
	r.task.Name, r.task.Attachments, r.task.Ports = t.Name, t.Attachments, t.Ports
	changed = r.heedBackend(t) || changed
	r.sees()
	r.kick()
	return changed
}

func (m *Tasks) start(t spec.Task, asked *spec.TaskSpec, found *runtime.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.runners[t.ID] != nil || m.work.Err() != nil {
		return
	}
	r := &runner{Tasks: m, id: t.ID, wake: make(chan struct{}, 1), task: t, asked: asked, adopting: found != nil}
	r.status.Run = t.Run
	r.backend.wake = make(chan struct{}, 1)
	m.runners[t.ID] = r
	m.busy.Go(func() { r.run(m.work, found) })
}

// New returns a node's tasks. Call Begin before any other method.
func New(cfg Config) *Tasks {
	return &Tasks{cfg: cfg, log: cfg.Log, rt: cfg.Runtime, runners: map[string]*runner{}}
}

// Begin connects the tasks to their node. Their runners and name servers end with ctx.
func (m *Tasks) Begin(ctx context.Context, node Node) {
	m.node, m.ctx, m.began = node, ctx, time.Now()
	m.work, m.endWork = context.WithCancel(ctx)
}

// freeze ends the runners, and leaves the tasks as they are.
func (m *Tasks) freeze() {
	m.endWork()
	m.busy.Wait()
}

// Wait returns when nothing of the tasks is at work here any more, after the end of their
// context.
func (m *Tasks) Wait() {
	m.freeze()
	m.wg.Wait()
}

// event passes the program's change of state on to its runner.
func (m *Tasks) event(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.runners[id]; r != nil {
		r.kick()
	}
}

// StopAll asks every task to stop and waits until they have, for leave. The managers
// have let the node go by then, so the others have dropped its endpoints, and no
// longer hear what it says, nor answer.
func (m *Tasks) StopAll(ctx context.Context) error {
	for {
		m.mu.Lock()
		m.left = true
		left := slices.Sorted(maps.Keys(m.runners))
		for _, r := range m.runners {
			r.forgoten = true
			r.kick()
		}
		m.mu.Unlock()
		if len(left) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%d tasks did not stop: %s", len(left), strings.Join(left, ", "))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// HasAdopted tells that every task of an earlier agent has a runner.
func (m *Tasks) HasAdopted() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.adopted
}

// Sandboxes returns the namespaces of the tasks. whole is true if none of an earlier agent is missing.
func (m *Tasks) Sandboxes() (out []spec.Sandbox, whole bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	out = slices.Grow(out, len(m.runners))
	for _, r := range m.runners {
		if r.sandbox != nil {
			sb := *r.sandbox
			sb.Attachments = r.attachments()
			out = append(out, sb)
		}
	}
	return out, m.isWhole()
}

// Whole tells that every task of an earlier agent has said what it is: to
// announce some of them would withdraw the others.
func (m *Tasks) Whole() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isWhole()
}

// Known reports whether the managers have said what is to run here, and that each of it, and
// what an earlier agent left, has said how it is.
func (m *Tasks) Known() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.runners {
		if r.status.At == 0 {
			return false
		}
	}
	return m.adopted && m.assigned
}

// isWhole is whole with Tasks.mu held.
func (m *Tasks) isWhole() bool {
	for _, r := range m.runners {
		if r.adopting {
			return false
		}
	}
	return m.adopted
}

// Endpoints returns the endpoints that the tasks announce, sorted.
func (m *Tasks) Endpoints() []spec.Endpoint {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := slices.Grow([]spec.Endpoint(nil), len(m.runners))
	for _, r := range m.runners {
		if r.endpoint == nil {
			continue
		}
		for _, a := range r.attachments() {
			state := *r.endpoint
			if a.Service != "" && state == spec.EndpointActive {
				state, _ = r.backendEndpoint()
			}
			if a.Leaving != 0 {
				state = spec.EndpointDraining
			}
			out = append(out, spec.Endpoint{Task: r.id, TaskName: r.task.Name, Hostname: hostname(r.task),
				Service: cmp.Or(r.task.Service, a.Service), Slot: r.task.Slot, Network: a.Network, Addrs: a.Addrs, Aliases: a.Aliases, State: state})
		}
	}
	slices.SortFunc(out, func(a, b spec.Endpoint) int {
		return cmp.Or(strings.Compare(a.Task, b.Task), strings.Compare(a.Network, b.Network))
	})
	return out
}

// Statuses returns the status of each task, by ID.
func (m *Tasks) Statuses() map[string]spec.TaskStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make(map[string]spec.TaskStatus, len(m.runners))
	for id, r := range m.runners {
		out[id] = r.status
	}
	return out
}

// Find returns the task of a runner, by ID.
func (m *Tasks) Find(id string) (spec.Task, spec.TaskStatus, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.runners[id]
	if r == nil {
		return spec.Task{}, spec.TaskStatus{}, false
	}
	return r.task, r.status, true
}

// name is the task's, which may be given another.
func (r *runner) name() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.task.Name
}

func (r *runner) kick() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// set changes what the runner says and publishes it.
func (r *runner) set(fn func()) {
	r.mu.Lock()
	fn()
	r.mu.Unlock()
	r.node.Publish()
}

// state records how far the task is.
func (r *runner) state(s spec.TaskState, msg string) {
	r.mu.Lock()
	r.status.State, r.status.Message, r.status.At = s, msg, time.Now().UnixMilli()
	r.mu.Unlock()
	r.node.PublishStatus()
	r.log.Info("task", "task", r.name(), "state", s, "message", msg)
	r.wakeSharers()
}

func (r *runner) announce(s spec.EndpointState) { r.set(func() { r.endpoint = &s }) }
func (r *runner) withdraw()                     { r.set(func() { r.endpoint = nil }) }

// unwanted tells why the task is to end, "" while it is to run.
func (r *runner) unwanted() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.forgoten:
		return "removed"
	case r.task.Desired != spec.DesiredRunning:
		return "stopped"
	case r.next != nil:
		return "started again"
	}
	return ""
}

// gone tells that nothing is to be kept of the task, its output neither.
func (r *runner) gone() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.forgoten
}

// run is the task's life. When ctx ends it returns and leaves the task as it is,
// for the next agent to adopt.
func (r *runner) run(ctx context.Context, found *runtime.Status) {
	for again := true; again; found = nil {
		err := r.live(ctx, found)
		if ctx.Err() != nil {
			return
		}
		r.set(func() { r.adopting = false })
		again = false
		switch {
		case errors.Is(err, errAgain):
			again = r.anew(ctx, "", 0)
		case errors.Is(err, errMoved):
			again = r.anew(ctx, err.Error(), 0)
		case err != nil && r.persists():
			again = r.anew(ctx, err.Error(), 0)
		case errors.Is(err, runtime.ErrGone):
			r.state(spec.TaskShutdown, err.Error()) // the managers would keep a failed one for its owner, who is gone, too
		case err != nil:
			r.state(spec.TaskFailed, err.Error())
		}
		if !again {
			r.release(ctx)
			again = r.rest(ctx)
		}
		if ctx.Err() != nil {
			return
		}
	}
	r.linger(ctx)
	if ctx.Err() != nil {
		return
	}
	if !r.insist(ctx, "task can't be removed; trying again", r.rt.Remove) {
		return
	}
	r.mu.Lock()
	delete(r.runners, r.id)
	r.mu.Unlock()
	r.node.Publish()
}

// errAgain is the end of a program that is to be started again in its place.
var errAgain = errors.New("it is being restarted")

// Docker's times between the starts of a program (restartmanager): the first, and the
// most that doubling makes of it; a run that lasts long begins with the first again.
const (
	pauseFirst = 100 * time.Millisecond
	pauseMost  = time.Minute
	longRun    = 10 * time.Second
)

// alonePoll is how often the end of a replica is looked at again while no manager knows.
const alonePoll = 500 * time.Millisecond

// rest keeps a task that has ended until the managers forget it, and with it its output.
// It returns true when the task has to be made anew: nobody else would have it replaced.
func (r *runner) rest(ctx context.Context) bool {
	r.mu.Lock()
	task, end, fell := r.task, r.status, r.fell
	r.mu.Unlock()
	var look <-chan time.Time
	if fell && task.Service != "" {
		t := time.NewTicker(alonePoll)
		defer t.Stop()
		look = t.C
	}
	for !r.gone() {
		if r.takeUp(ctx) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-r.wake:
		case <-look:
			delay, ok := r.node.Alone(task, end)
			if r.unwanted() != "" || !ok {
				continue
			}
			r.log.Warn("no manager responds; restarting a replica on this node", "task", task.Name)
			if r.anew(ctx, "", delay) {
				return true
			}
			// It is over, and what was said of its addresses is to be said again.
			look = nil
			r.release(ctx)
		}
	}
	return false
}

// again tells whether a program that ended is started again in its place, by its task's
// own policy.
func (r *runner) again(st runtime.Status) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.task
	return !r.forgoten && t.Desired == spec.DesiredRunning && t.Service == "" && t.Spec.RestartsAfter(st.ExitCode != 0 || st.Err != "", t.Attempt)
}

// persists tells whether a task that has run before, and now can't be made or started,
// is tried again by its own policy. The first time whoever wants it is told.
func (r *runner) persists() bool {
	r.mu.Lock()
	attempt := r.task.Attempt
	r.mu.Unlock()
	return attempt > 0 && r.again(runtime.Status{Err: "it can't be started"})
}

// anew takes down what is left of a task's run, and waits until it is time for the next:
// a delay after its end, or 0: Docker's. It is false if none is wanted any more, or ctx has
// ended. why is what became of that run; "": its program ended.
func (r *runner) anew(ctx context.Context, why string, delay time.Duration) bool {
	var st runtime.Status
	if why == "" {
		var err error
		if st, err = r.programState(ctx); err != nil {
			return false
		}
		why = cmp.Or(st.Err, fmt.Sprintf("exit status %d", st.ExitCode))
	}
	if st.Ran() >= longRun {
		r.pause = 0
	}
	r.pause = min(max(2*r.pause, pauseFirst), pauseMost)
	pause := r.pause
	if delay > 0 { // of which some may have gone by
		if pause = delay; !st.ExitedAt.IsZero() {
			pause = min(max(0, delay-time.Since(st.ExitedAt)), delay)
		}
	}
	r.set(func() {
		r.task.Attempt++
		r.task.Spec.Attach = false // nobody waits for its first words
		r.status.ExitCode, r.status.PID, r.status.Released = st.ExitCode, 0, false
		r.fell, r.fit, r.named = false, fitness{}, nil
	})
	r.state(spec.TaskPreparing, fmt.Sprintf("%s; restart %d in %s", why, r.task.Attempt, pause.Round(time.Millisecond)))
	r.takeDown(ctx)
	for {
		err := r.rt.Renew(ctx, r.id)
		if err != nil && ctx.Err() == nil && !r.persists() {
			r.state(spec.TaskFailed, err.Error())
			return false
		}
		r.waitWanted(ctx, pause)
		if ctx.Err() != nil {
			return false
		}
		if why := r.unwanted(); why != "" {
			r.state(spec.TaskShutdown, why+" before it started again")
			return false
		}
		if err == nil {
			return true
		}
		r.pause = min(2*r.pause, pauseMost)
		pause = r.pause
		r.state(spec.TaskPreparing, fmt.Sprintf("%v; tried again in %s", err, pause))
	}
}

// waitWanted waits for d, or until the task is unwanted or ctx ends, whatever has become of
// its program.
func (r *runner) waitWanted(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	woken := false
	for over := false; !over && r.unwanted() == ""; {
		select {
		case <-ctx.Done():
			over = true
		case <-t.C:
			over = true
		case <-r.wake:
			woken = true
		}
	}
	if woken {
		r.kick() // for what comes after
	}
}

// takeUp goes on to the run of an ended task that was asked for; false if there is none,
// or it can't be made.
func (r *runner) takeUp(ctx context.Context) bool {
	r.mu.Lock()
	next := r.next
	r.mu.Unlock()
	if next == nil || ctx.Err() != nil {
		return false
	}
	err := r.rt.Renew(ctx, r.id)
	if ctx.Err() != nil {
		return false
	}
	r.set(func() {
		r.task.Run, r.task.Attempt, r.task.Spec.Attach = next.Run, 0, next.Spec.Attach
		r.task.Name, r.task.Attachments, r.task.Ports, r.task.Status = next.Name, next.Attachments, next.Ports, next.Status
		if r.next != nil && r.next.Run <= next.Run {
			r.next = nil
		}
		r.status = spec.TaskStatus{State: spec.TaskPreparing, Run: next.Run, At: time.Now().UnixMilli(), Wired: r.status.Wired}
		r.pause, r.fell, r.heard, r.fit = 0, false, false, fitness{}
	})
	r.named = nil
	if err != nil {
		r.state(spec.TaskFailed, err.Error())
		r.release(ctx)
		return false
	}
	return true
}

// lingerTime is how long the end of a task that somebody ran in the foreground, and
// that is forgotten by itself, waits for him: his session was cut as an agent ended.
const (
	lingerTime = 10 * time.Second
	lingerPoll = 50 * time.Millisecond
)

// linger waits for who is to hear of the task's end. The time is counted as it is
// waited: an agent that stood still heard nobody meanwhile.
func (r *runner) linger(ctx context.Context) {
	for waited := time.Duration(0); waited < lingerTime; waited += lingerPoll {
		r.mu.Lock()
		over := r.heard || r.left || !r.task.Spec.Attach || !r.task.Spec.AutoRemove || r.status.At == 0
		r.mu.Unlock()
		if over || !sleep.For(ctx, lingerPoll) {
			return
		}
	}
}

// MarkExitRead notes that who ran a task in the foreground knows of its end.
func (m *Tasks) MarkExitRead(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.runners[id]; r != nil {
		r.heard = true
	}
}

// live runs the task until its program has ended and its final state is set;
// an error means that it could not be run.
func (r *runner) live(ctx context.Context, found *runtime.Status) error {
	r.mu.Lock()
	t := r.task
	r.mu.Unlock()
	running := found != nil && found.State == runtime.Running
	if s := t.Status.State; found == nil && s.Ended() && s != spec.TaskLost && t.Status.Run == t.Run {
		// It has run, and the runtime has lost it with its sandbox: the machine
		// was started anew before the release was told.
		r.set(func() { r.status = t.Status })
		return nil
	}
	if found == nil || found.State == runtime.Created {
		if why := r.unwanted(); why != "" {
			r.state(spec.TaskShutdown, why+" before it started")
			return nil
		}
		r.state(spec.TaskPreparing, "")
	}
	if found == nil && t.Spec.Owner.Foreign() && t.Status.State >= spec.TaskStarting {
		if _, err := os.Stat(t.Spec.Owner.Netns); err != nil {
			return runtime.ErrGone // the machine has restarted: don't wait for the container
		}
	}
	var other *runner // whose network it shares
	if found == nil && t.Spec.NetworkOf != "" {
		var err error
		if other, err = r.awaitShared(ctx, t.Spec.NetworkOf); other == nil {
			return err
		}
	}
	if found != nil && found.State == runtime.Exited {
		if r.again(*found) {
			return errAgain
		}
		r.ended(*found)
		return nil
	}

	if found == nil {
		// Its image, which may be another by now, fills in what was asked for, not what
		// it has filled in before.
		r.mu.Lock()
		if r.asked == nil {
			asked := t.Spec.Clone()
			r.asked = &asked
		}
		attach := t.Spec.Attach
		t.Spec = r.asked.Clone()
		t.Spec.Attach = attach
		r.mu.Unlock()
	}
	if found == nil && t.Service != "" && t.Spec.HasTemplates() {
		c, err := r.node.TemplateContext(t)
		if err != nil {
			return err
		}
		if t.Spec, err = t.Spec.Expand(c); err != nil {
			return err
		}
		r.mu.Lock()
		r.task.Spec = t.Spec
		r.mu.Unlock()
	}
	if err := r.needsIPv6(t); err != nil && !running {
		return err
	}
	sb := spec.Sandbox{Task: t.ID, Name: t.Name, Foreign: t.Spec.Owner.Foreign(), Handover: r.handover(t, running), NoLoopback6: t.Spec.DisablesIPv6("lo")}
	if found != nil {
		sb.Netns, sb.DNSPort = found.Sandbox.Netns, found.Sandbox.DNSPort
	} else {
		rt := runtime.Task{ID: t.ID, Name: t.Name, Netns: r.netns(t), Spec: t.Spec, Executor: runtime.ExecutorOf(t.Spec), Hostname: hostname(t),
			Keep: t.Service == "" && !t.Spec.AutoRemove}
		err := r.prepare(ctx, &rt)
		if err == nil {
			// What its image says is the task's from now on.
			t.Spec = rt.Spec
			r.set(func() { r.task.Spec = rt.Spec })
			rt.Files, err = r.files(ctx, t)
		}
		if err != nil {
			if r.unwanted() != "" && ctx.Err() == nil {
				r.state(spec.TaskShutdown, r.unwanted()+" before it started")
				return nil
			}
			return err
		}
		r.mu.Lock()
		asked := r.asked
		r.mu.Unlock()
		rt.ResolvConf, rt.Hosts, rt.Data = resolvConf(t.Spec, r.cfg.Search()), hosts(t, r.cfg.HostAddr), encodeTask(t, asked)
		if other != nil {
			other.share(&rt)
		}
		if t.Spec.Image != "" && r.cfg.Docker != nil {
			rt.Docker = dockerSources(t.Spec.Mounts, r.cfg.DockerSocket, usualDocker)
		}
		made, err := r.rt.Create(ctx, rt)
		if err != nil {
			return err
		}
		sb.Netns, sb.DNSPort = made.Netns, made.DNSPort
	}
	r.mu.Lock()
	r.ns = sb.Netns
	r.mu.Unlock()
	if sb.Netns != "" {
		if err := r.serveDNS(ctx); err != nil {
			return err
		}
	}
	if err := r.serveDocker(ctx); err != nil {
		return fmt.Errorf("socket of Docker's API: %w", err)
	}
	r.lookAtBackend(ctx)
	fit := r.firstFitness(ctx, t, sb.Netns != "", running)
	first := spec.EndpointStarting
	if running {
		switch {
		case fit.paused || r.unwanted() != "" || fit.ill != "" || fit.deaf != "":
			first = spec.EndpointDraining
		case !fit.quiet:
			first = spec.EndpointActive
		case fit.idle:
			first = spec.EndpointIdle
		}
	}
	r.set(func() {
		r.adopting, r.fit = false, fit
		if r.endpoint = &first; sb.Netns != "" {
			r.sandbox = &sb
		}
	})

	if err := r.takeShared(ctx, t); err != nil && !running && r.unwanted() == "" {
		return err
	}
	if !running {
		err := r.whileWanted(ctx, wireSlowly, func(ctx context.Context) error { return r.node.Wired(ctx, t) })
		if err != nil && r.unwanted() == "" {
			return err
		}
		r.noteWired(joined(t.Attachments), false)
		err = r.whileWanted(ctx, routeTimeout, r.told)
		if err != nil {
			r.log.Debug("starting a task before every node confirmed its route", "task", t.Name, "missing", err)
		}
		if wait := time.Until(time.UnixMilli(t.NotBefore)); t.NotBefore > 0 && wait > 0 && r.unwanted() == "" {
			r.state(spec.TaskPreparing, fmt.Sprintf("waiting %s before it starts again", wait.Round(time.Millisecond)))
			r.waitUnless(ctx, wait)
		}
		if ctx.Err() != nil {
			return nil
		}
		if why := r.unwanted(); why != "" {
			r.state(spec.TaskShutdown, why+" before it started")
			return nil
		}
		r.state(spec.TaskStarting, "")
		if err := r.rt.Start(ctx, t.ID); err != nil {
			if st, serr := r.programState(ctx); serr == nil && st.State == runtime.Exited {
				r.set(func() { r.status.ExitCode = st.ExitCode })
			}
			return err
		}
	}
	return r.watch(ctx)
}

// told waits until the nodes that may connect to the task know what was published of it.
func (r *runner) told(ctx context.Context) error {
	r.mu.Lock()
	t := r.task
	r.mu.Unlock()
	return r.node.SettledFor(ctx, t)
}

// ErrNotGiven means that the managers refuse to give this node a secret or config.
var ErrNotGiven = errors.New("not assigned to this node")

// files are the contents of a task's secrets and configs. It waits for a manager to
// answer, as long as the task is wanted.
func (r *runner) files(ctx context.Context, t spec.Task) ([][]byte, error) {
	var ids []string
	for _, ref := range append(slices.Clone(t.Spec.Secrets), t.Spec.Configs...) {
		ids = append(ids, ref.ID)
	}
	if len(ids) == 0 {
		return nil, nil
	}
	said := false
	for wait := 20 * time.Millisecond; ; wait = min(2*wait, time.Second) {
		blobs, err := r.node.Blobs(ctx, ids)
		if err == nil {
			c, err := r.node.TemplateContext(t)
			if err != nil && slices.ContainsFunc(blobs, func(b spec.Blob) bool { return b.Templating != "" }) {
				return nil, err
			}
			return t.Spec.Files(blobs, c)
		}
		if errors.Is(err, ErrNotGiven) {
			return nil, err
		}
		if !said && wait > 500*time.Millisecond {
			r.state(spec.TaskPreparing, "waiting for a manager to give its secrets and configs: "+err.Error())
			said = true
		}
		r.waitUnless(ctx, wait)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if why := r.unwanted(); why != "" {
			return nil, errors.New(why)
		}
	}
}

// prepare fetches what the task needs, its image, for as long as it is wanted.
func (r *runner) prepare(ctx context.Context, t *runtime.Task) error {
	if t.Executor == "" && !t.Spec.Owner.Foreign() {
		return nil
	}
	pctx, cancel := context.WithCancel(ctx)
	defer cancel()
	progress := make(chan string, 1)
	type result struct {
		spec spec.TaskSpec
		err  error
	}
	done := make(chan result, 1)
	go func() { // ends with pctx
		s, err := r.rt.Prepare(pctx, *t, func(s string) {
			select {
			case <-progress:
			default:
			}
			select {
			case progress <- s:
			default:
			}
		})
		done <- result{s, err}
	}()
	var told time.Time
	said := ""
	for {
		select {
		case res := <-done:
			t.Spec = res.spec
			return res.err
		case <-r.wake:
			if r.unwanted() != "" {
				cancel()
			}
		case s := <-progress:
			// Each word of it goes through raft.
			if s != said && time.Since(told) >= progressEvery {
				r.state(spec.TaskPreparing, s)
				said, told = s, time.Now()
			}
		}
	}
}

// progressEvery is how often the managers are told of a pull's progress.
const progressEvery = 2 * time.Second

// waitUnless waits for d, or until the task is unwanted or ctx ends.
func (r *runner) waitUnless(ctx context.Context, d time.Duration) {
	_ = r.whileWanted(ctx, d, func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	})
}

// whileWanted runs fn for d at most, and breaks it off as soon as the task is
// unwanted or its program has ended.
func (r *runner) whileWanted(ctx context.Context, d time.Duration, fn func(context.Context) error) error {
	return r.during(ctx, d, func() bool { return r.unwanted() == "" }, fn)
}

// whileRuns runs fn for d at most, and breaks it off as soon as the task's program
// has ended.
func (r *runner) whileRuns(ctx context.Context, d time.Duration, fn func(context.Context) error) error {
	return r.during(ctx, d, func() bool { return true }, fn)
}

// during runs fn for d at most, and breaks it off as soon as on is false or the
// task's program has ended.
func (r *runner) during(ctx context.Context, d time.Duration, on func() bool, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- fn(ctx) }() // ends with ctx; waited for below
	woken := false
	for {
		if st, err := r.programState(ctx); !on() || err == nil && st.State == runtime.Exited {
			cancel()
		}
		select {
		case err := <-done:
			if woken {
				r.kick() // for what comes after
			}
			return err
		case <-r.wake:
			woken = true
		}
	}
}

func (r *runner) programState(ctx context.Context) (runtime.Status, error) {
	return r.rt.Status(ctx, r.id)
}

// watch waits for the program's end, and stops it when it is unwanted.
func (r *runner) watch(ctx context.Context) error {
	lctx, cancel := context.WithCancel(ctx)
	looked := make(chan struct{})
	go func() {
		defer close(looked)
		r.lookAfter(lctx)
	}()
	defer func() {
		cancel()
		<-looked
	}()
	for {
		st, err := r.programState(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if st.State == runtime.Exited {
			r.withdraw()
			if r.again(st) {
				return errAgain
			}
			r.set(func() { r.fell = true })
			r.ended(st)
			return nil
		}
		if r.unwanted() != "" {
			return r.stop(ctx, spec.TaskShutdown, "")
		}
		r.mu.Lock()
		dead := r.fit.dead
		if dead != "" { // what of it is told from here on has it
			r.status.Health = r.fit.health(r.task)
		}
		r.mu.Unlock()
		if dead != "" {
			return r.stop(ctx, spec.TaskFailed, dead)
		}
		if !r.detach(ctx) || !r.rewire(ctx) {
			continue
		}
		moved, gone := r.lostShared(ctx, st)
		if moved {
			return r.follow(ctx)
		}
		if gone != "" {
			st.Note = strings.TrimPrefix(st.Note+"; "+gone, "; ")
		}
		r.tell(ctx, st)
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		}
	}
}

// detachRetry is the wait between tries to take a task off a network.
const detachRetry = time.Second

// detach takes the task off the networks that it is leaving, while it runs: no
// new connections first, then the interface, which is rewire's part. It returns
// false when that came to nothing because the task is to end, or ctx did.
func (r *runner) detach(ctx context.Context) bool {
	r.mu.Lock()
	leaving := uint64(0)
	for _, a := range r.task.Attachments {
		leaving = max(leaving, a.Leaving)
	}
	done := leaving <= r.detached
	r.mu.Unlock()
	if done {
		return true
	}
	r.node.Publish()
	err := r.whileWanted(ctx, DrainTimeout, r.node.Settled)
	if ctx.Err() != nil || r.unwanted() != "" {
		return false
	}
	if err != nil {
		r.log.Warn("disconnecting a task before every node confirmed draining it", "task", r.name(), "error", err)
	}
	r.mu.Lock()
	var addrs []netip.Addr
	for _, a := range r.task.Attachments {
		if a.Leaving > r.detached && a.Leaving <= leaving {
			addrs = append(addrs, a.Addrs...)
		}
	}
	r.mu.Unlock()
	// Who is connected over it would wait for hours, on either side.
	if err := r.rt.Reset(ctx, r.id, addrs); errors.Is(err, errors.ErrUnsupported) {
		r.log.Warn("can't reset a disconnected task's connections; they hang until they time out", "task", r.name(), "error", err)
	} else if err != nil && !errors.Is(err, runtime.ErrNotFound) {
		r.log.Error("failed to reset a disconnected task's connections", "task", r.name(), "error", err)
	}
	r.set(func() { r.detached = leaving })
	return true
}

// rewire waits until a running task's interfaces are as its networks, which come
// and go, want them, and tells the managers: they free the addresses of those
// that it left, and who connected it to another may use that. It returns false
// when that came to nothing because the task is to end, or has ended, or is to
// leave another, or ctx ended.
func (r *runner) rewire(ctx context.Context) bool {
	for {
		r.mu.Lock()
		t, told, target := r.task, r.status.Wired, r.detached
		var on []netip.Addr
		for _, a := range withoutIPv6(t.Spec, t.Attachments) {
			if a.Leaving > r.detached {
				r.mu.Unlock()
				return false
			}
			if a.Leaving == 0 {
				target = max(target, a.Joined)
				on = append(on, a.Addrs...)
			}
		}
		joins, netns := target > r.detached, r.sandbox != nil
		r.mu.Unlock()
		// The task's own name stands for the addresses that it has now, and for
		// what the user wants it to.
		for _, h := range t.Spec.ExtraHosts {
			if name, addr, err := spec.ParseExtraHost(h); err == nil && name == hostname(t) {
				if !addr.IsValid() {
					addr = r.cfg.HostAddr
				}
				on = append(on, addr)
			}
		}
		if name := hostname(t); netns && (r.named == nil || r.named.name != name || !slices.Equal(r.named.addrs, on)) {
			for _, id := range append([]string{r.id}, r.sharers()...) {
				if err := r.rt.SetHosts(ctx, id, name, on); err != nil && (id == r.id || !errors.Is(err, runtime.ErrNotFound)) {
					r.log.Error("can't update a task's /etc/hosts", "task", t.Name, "id", id, "error", err)
				}
			}
			r.named = &hostsLine{name, on}
		}
		if told >= target {
			return true
		}
		r.lookAtBackend(ctx)
		// Before settled asks who has it: assign, which publishes too, may come later.
		r.node.Publish()
		err := r.whileWanted(ctx, wireSlowly, func(ctx context.Context) error { return r.node.Wired(ctx, t) })
		if err == nil && joins {
			r.noteWired(target, false)
			// Whoever connected it expects it to be found.
			if err := r.whileWanted(ctx, routeTimeout, r.told); err != nil {
				r.log.Debug("connected a task before every node confirmed its route", "task", t.Name, "missing", err)
			}
		}
		if err == nil {
			r.set(func() { r.status.Wired = max(r.status.Wired, target) })
			continue // there may be more by now
		}
		st, serr := r.programState(ctx)
		if ctx.Err() != nil || r.unwanted() != "" || serr != nil || st.State != runtime.Running {
			return false
		}
		r.log.Error("can't change a task's networks; retrying", "task", t.Name, "error", err)
		r.waitUnless(ctx, detachRetry)
	}
}

// netns is the name of the task's namespace; empty for one on the network host.
func (r *runner) netns(t spec.Task) string {
	if t.Spec.NetworkOf != "" {
		return "" // it has another's: see share
	}
	for _, a := range t.Attachments {
		if n, ok := r.node.Network(a.Network); ok && n.Driver == spec.DriverHost {
			return ""
		}
	}
	return spec.TaskNetns(r.cfg.Instance, t)
}

// serves tells whether it is a replica that the balancers choose. Tasks.mu is held.
func (r *runner) serves() bool {
	return r.task.Service != "" && r.endpoint != nil && *r.endpoint == spec.EndpointActive
}

// stop ends the task in good order: it is out of every balancer before its
// program hears of it. as and why are what it is then said to be.
func (r *runner) stop(ctx context.Context, as spec.TaskState, why string) error {
	r.mu.Lock()
	served := r.serves()
	r.mu.Unlock()
	r.announce(spec.EndpointDraining)
	r.state(spec.TaskStopping, "draining")
	r.mu.Lock()
	bound := DrainTimeout
	if r.left {
		bound = leftTimeout
	}
	r.mu.Unlock()
	err := r.whileRuns(ctx, bound, r.node.Settled)
	if err == nil && served {
		_ = r.whileRuns(ctx, 2*inFlight, func(ctx context.Context) error {
			sleep.For(ctx, inFlight)
			return nil
		})
	}
	if st, serr := r.programState(ctx); err != nil && ctx.Err() == nil && (serr != nil || st.State == runtime.Running) {
		r.log.Warn("stopping a task before every node confirmed draining it", "task", r.name(), "error", err)
	}
	r.state(spec.TaskStopping, "")
	r.mu.Lock()
	signal, grace := r.task.StopWith()
	r.mu.Unlock()
	if err := r.rt.Stop(ctx, r.id, signal, grace); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		r.withdraw()
		return err
	}
	st, err := r.programState(ctx)
	if ctx.Err() != nil {
		return nil
	}
	r.withdraw()
	if err != nil {
		return err
	}
	r.set(func() { r.status.ExitCode = st.ExitCode })
	r.state(as, why)
	return nil
}

// ended sets the final state of a program that ended by itself.
func (r *runner) ended(st runtime.Status) {
	s, msg := spec.TaskFailed, st.Err
	if st.ExitCode == 0 && st.Err == "" {
		s = spec.TaskComplete
	} else if msg == "" {
		msg = fmt.Sprintf("exit status %d", st.ExitCode)
	}
	if r.unwanted() != "" {
		s, msg = spec.TaskShutdown, ""
	}
	r.set(func() { r.status.ExitCode, r.status.PID = st.ExitCode, 0 })
	r.state(s, msg)
}

// release takes the task off the network and tells the managers that its
// addresses are free.
func (r *runner) release(ctx context.Context) {
	r.takeDown(ctx)
	if ctx.Err() != nil {
		return
	}
	r.set(func() {
		r.status.Released, r.status.PID = true, 0
		r.status.At = time.Now().UnixMilli()
	})
}

// takeDown takes the task off the network and removes its sandbox.
func (r *runner) takeDown(ctx context.Context) {
	r.set(func() { r.sandbox, r.endpoint = nil, nil })
	if t, _, ok := r.Find(r.id); ok && r.cfg.Count != nil {
		r.cfg.Count(t, time.Now())
	}
	for _, stop := range []func(){r.stopDNS, r.stopDocker} {
		if stop != nil {
			stop()
		}
	}
	if !r.insist(ctx, "the task's sandbox can't be removed; trying again", r.rt.Release) {
		return
	}
	if err := r.cfg.Owners.Forget(r.id); err != nil {
		r.log.Warn("can't remove a task's record", "task", r.name(), "error", err)
	}
}

// insist calls fn with the task until it succeeds, and says what of each failure; false: ctx
// ended first.
func (r *runner) insist(ctx context.Context, what string, fn func(context.Context, string) error) bool {
	for {
		err := fn(ctx, r.id)
		if err == nil {
			return true
		}
		level := slog.LevelError
		if errors.Is(err, runtime.ErrUnavailable) {
			level = slog.LevelWarn // doctor says so, if it stays away
		}
		r.log.Log(ctx, level, what, "task", r.name(), "error", err)
		if !sleep.For(ctx, time.Second) {
			return false
		}
	}
}

// serveDNS answers at 127.0.0.11 of the task's namespace until the task is
// released.
func (r *runner) serveDNS(ctx context.Context) error {
	pc, ln, err := r.rt.DNSSockets(ctx, r.id)
	if err != nil {
		return fmt.Errorf("name server of task %s: %w", r.name(), err)
	}
	r.mu.Lock()
	r.sees()
	r.mu.Unlock()
	dctx, cancel := context.WithCancel(r.ctx)
	r.stopDNS = cancel
	r.wg.Go(func() {
		defer cancel()
		if err := r.cfg.DNS.Serve(dctx, r.asker.Load, pc, ln); err != nil && dctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
			r.log.Error("a task's name server stopped", "task", r.name(), "error", err)
		}
	})
	return nil
}

// sees sets what the task may ask for, from its attachments. Tasks.mu is held.
func (r *runner) sees() {
	t := r.task
	a := &dns.Asker{Task: t.ID, Host: r.cfg.HostAddr, Netns: r.ns, NDots: ndots(t.Spec.DNSOptions), NoForward: true}
	for _, at := range withoutIPv6(t.Spec, t.Attachments) {
		if at.Leaving != 0 {
			continue
		}
		a.Networks = append(a.Networks, at.Network)
		// A network that is not known yet has no names either: the next
		// assignment brings both.
		if n, ok := r.node.Network(at.Network); ok && n.Wired() && !n.Internal {
			a.NoForward = false
			a.IPv6 = a.IPv6 || slices.ContainsFunc(at.Addrs, netip.Addr.Is6)
		}
	}
	for _, s := range t.Spec.DNS {
		a.Upstreams = append(a.Upstreams, netip.AddrPortFrom(s, dnsPort))
	}
	for _, l := range t.Spec.Links {
		if target, alias := spec.ParseLink(l); !strings.EqualFold(target, alias) {
			if a.Links == nil {
				a.Links = map[string]string{}
			}
			a.Links[strings.ToLower(alias)] = target
		}
	}
	if rt, ok := r.rt.(runtime.Attacher); ok && t.Spec.Owner.Kind == spec.OwnerDocker {
		a.Beside = func() netip.AddrPort { return rt.OwnerResolver(a.Task, len(a.Networks)) }
	}
	r.asker.Store(a)
}

// ndots tells whether the resolver options (resolv.conf(5)) ask for names with
// few dots in the search domains first.
func ndots(options []string) bool {
	for _, o := range options {
		if v, ok := strings.CutPrefix(o, "ndots:"); ok && v != "0" {
			return true
		}
	}
	return false
}

// hostname of a task: what was asked for, else its name in letters that a host
// name may have. A task's name is unique, so its host name is, too.
func hostname(t spec.Task) string {
	if t.Spec.Hostname != "" {
		return t.Spec.Hostname
	}
	h := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' {
			return r
		}
		return '-'
	}, t.Name)
	if len(h) > 63 {
		// The end of a replica's name is what makes it unique.
		h = strings.TrimLeft(h[len(h)-63:], "-")
	}
	return h
}

// resolvConf points the task at its name server. ndots:0, as Docker has it,
// asks for a name as it is before any search domain. Search domains are the
// node's unless the task has its own.
func resolvConf(t spec.TaskSpec, search []string) []byte {
	if len(t.DNSSearch) > 0 {
		search = slices.DeleteFunc(slices.Clone(t.DNSSearch), func(d string) bool { return d == "." })
	}
	options := slices.Clone(t.DNSOptions)
	if !slices.ContainsFunc(options, func(o string) bool { return strings.HasPrefix(o, "ndots:") }) {
		options = append(options, "ndots:0")
	}
	var b strings.Builder
	b.WriteString("# made by shoal: names of the task's networks, then the node's own resolvers\n")
	if len(search) > 0 {
		b.WriteString("search " + strings.Join(search, " ") + "\n")
	}
	b.WriteString("nameserver 127.0.0.11\noptions " + strings.Join(options, " ") + "\n")
	return []byte(b.String())
}

// hosts names the task itself, as Docker's /etc/hosts does, then its node and
// what the user added.
func hosts(t spec.Task, node netip.Addr) []byte {
	var b strings.Builder
	b.WriteString("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n")
	if node.IsValid() {
		fmt.Fprintf(&b, "%s\t%s\n", node, spec.HostName)
	}
	for _, h := range t.Spec.ExtraHosts {
		name, addr, err := spec.ParseExtraHost(h)
		if err != nil {
			continue // validated when the task was made
		}
		if !addr.IsValid() {
			addr = node
		}
		if !addr.IsValid() {
			continue
		}
		fmt.Fprintf(&b, "%s\t%s\n", addr, name)
	}
	for _, a := range withoutIPv6(t.Spec, t.Attachments) {
		for _, ip := range a.Addrs {
			fmt.Fprintf(&b, "%s\t%s\n", ip, hostname(t))
		}
	}
	return []byte(b.String())
}

// Changed waits until a task's status is no longer the given one.
func (m *Tasks) Changed(ctx context.Context, id string, was spec.TaskStatus) error {
	for {
		_, st, ok := m.Find(id)
		if !ok || st != was {
			return nil
		}
		if !sleep.For(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// Listeners returns the tasks whose programs may be expected to listen. damage is for those that own their network.
func (m *Tasks) Listeners(damage func(task string) *findings.Finding) []findings.Task {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]findings.Task, 0, len(m.runners))
	for _, r := range m.runners {
		t, state := &r.task, r.status.State
		if r.sandbox == nil || r.sandbox.Netns == "" || t.Desired != spec.DesiredRunning || state != spec.TaskStarting && state != spec.TaskRunning {
			continue
		}
		x := findings.Task{ID: t.ID, Netns: r.sandbox.Netns, Service: t.Service, Status: r.status, Attachments: r.attachments(), Ports: t.Ports}
		if r.sandbox.Owns() {
			x.Damage = damage
		}
		for _, a := range x.Attachments {
			if a.Service != "" {
				x.Service = a.Service
			}
		}
		if !t.Spec.Owner.Foreign() || x.Service != "" || len(x.Ports) > 0 { // else it is its owner's affair
			out = append(out, x)
		}
	}
	return out
}

// Run adopts the tasks that an earlier agent left, and then passes the runtime's events on to the runners, until
// ctx ends. self is this node's ID. assigned returns its newest assignment, or nil, and whether the managers have
// sent it since the agent started.
func (m *Tasks) Run(ctx context.Context, self string, assigned func() (a *dataplane.Assignment, fresh bool)) {
	events := m.rt.Events(ctx)
	for ctx.Err() == nil {
		var known []spec.Task
		if a, _ := assigned(); a != nil {
			known = a.Tasks
		}
		if err := m.adopt(ctx, known); err == nil {
			break
		} else if ctx.Err() == nil {
			m.log.Error("can't list running tasks; retrying", "error", err)
			sleep.For(ctx, time.Second)
		}
	}
	if a, fresh := assigned(); a != nil {
		m.Assign(self, a.Tasks, fresh)
	}
	m.node.Publish()
	for {
		select {
		case <-ctx.Done():
			return
		case e, ok := <-events:
			if !ok {
				return
			}
			m.event(e.ID)
		}
	}
}
