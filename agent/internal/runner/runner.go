package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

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
	program  Program
	sandbox  *spec.Sandbox
	ns       string              // the namespace of this run: the task may have another name by now
	endpoint *spec.EndpointState // nil: not announced
	adopting bool                // it has not looked at the program yet
	dnsPort  uint16
	search   []string // the search domains, as the name server knows them
	// stopDocker ends what answers at the task's socket of Docker's API; nil: it has none.
	stopDocker context.CancelFunc
	detached   uint64 // attachments that left up to this version are off the network
	yielded    uint64 // those up to this version take no new connections
	resolves   uint64 // the change of its networks up to which its names follow
	lingers    bool   // it took connections until it was told to stop
	probed     bool   // the paths to other nodes are known; only tell uses it
	fit        fitness
	storage    examined
	backend    backendState  // of an attached container
	heard      bool          // who ran it in the foreground knows of its end, or is gone
	fell       bool          // its program ended by itself
	witness    bool          // this agent knows whether the program ran, and how it ended
	pause      time.Duration // before it was last started again
	pausing    sync.Mutex    // held by who freezes it, or has it go on, and by health checks
	endCheck   func()        // ends a health check; nil: there was none yet
	reserved   chan struct{} // see reserve; closed when that ends
	holding    bool          // Freeze has it: no health check begins

	named *hostsLine // what the task's hosts file says of it; nil: not known. Of run only
	// hostsFailed is set while the last write of the hosts file has failed. Only run uses it.
	hostsFailed bool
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

// noCause is the cause of a state that needs no message.
var noCause spec.Cause

// state records how far the task is, and why.
func (r *runner) state(s spec.TaskState, why spec.Cause) {
	msg := cause.Text(why)
	r.mu.Lock()
	r.status.State, r.status.Cause, r.status.Message, r.status.At = s, why, msg, time.Now().UnixMilli()
	if s == spec.TaskStopping && r.fit.dead != noCause { // no earlier, or a report had it with the old state's reason
		r.status.Health = r.fit.health(r.task)
	}
	r.mu.Unlock()
	r.node.PublishStatus()
	r.log.Info("task", "task", r.name(), "state", s, "message", msg)
	r.wakeSharers()
}

func (r *runner) announce(s spec.EndpointState) { r.set(func() { r.endpoint = &s }) }

func (r *runner) withdraw() { r.set(func() { r.endpoint = nil }) }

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

func (r *runner) programState(ctx context.Context) (runtime.Status, error) {
	return r.rt.Status(ctx, r.id)
}

// serves tells whether it is a replica that the balancers choose. Tasks.mu is held.
func (r *runner) serves() bool {
	return r.task.Service != "" && r.endpoint != nil && *r.endpoint == spec.EndpointActive
}
