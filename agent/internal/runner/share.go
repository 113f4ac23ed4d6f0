package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// A task may run in the network namespace of another (spec.TaskSpec.NetworkOf). That one
// owns the namespace: its addresses, name server and published ports serve both. When it is
// started again it has a new namespace, and the tasks that shared the old one follow it.

// errMoved is the end of a program whose network is in another namespace by now.
var errMoved = errors.New("the task whose network it shares was restarted")

// sharePoll is how often a task looks for the one whose network it is to share.
const sharePoll = 200 * time.Millisecond

// awaitShared waits until the task runs whose network, or other namespace, this one shares, for as long as this
// one is wanted. It returns nil, and no error, when it is not, or ctx has ended.
func (r *runner) awaitShared(ctx context.Context, id, what string) (*runner, error) {
	for said := false; ; {
		r.mu.Lock()
		other, assigned := r.runners[id], r.assigned
		r.mu.Unlock()
		if other == nil && assigned {
			return nil, fmt.Errorf("the task whose %s it shares was removed: create a new task with 'shoal run'", what)
		}
		if other != nil {
			if st, err := other.programState(ctx); err == nil && st.State == runtime.Running {
				return other, nil
			}
		}
		if ctx.Err() != nil || r.cancelled() {
			return nil, nil
		}
		if !said {
			name := id
			if other != nil {
				name = other.name()
			}
			r.state(spec.TaskPreparing, cause.Progressf("waiting for task %s, whose %s it shares, to run", name, what))
			said = true
		}
		r.waitWanted(ctx, sharePoll)
	}
}

// share gives a task that is about to be made what it shares with r: the network namespace,
// and by that its addresses and name server, the host name and the files that go with them.
// It returns r's spec, which has the settings for those files.
func (r *runner) share(t *runtime.Task) spec.TaskSpec {
	r.mu.Lock()
	other, ns := r.task, r.ns
	r.mu.Unlock()
	t.Netns, t.Join = "", ns
	t.Hostname, t.ResolvConf, t.Hosts = hostname(other), resolvConf(other.Spec, r.cfg.Search()), hosts(other, r.cfg.HostAddr)
	return other.Spec
}

// sharers are the tasks that share r's network.
func (r *runner) sharers() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, o := range r.runners {
		if o.task.Spec.NetworkOf == r.id {
			ids = append(ids, id)
		}
	}
	return ids
}

// wakeSharers has the tasks that share r's network look at what has become of it.
func (r *runner) wakeSharers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.runners {
		if o.task.Spec.NetworkOf == r.id {
			o.kick()
		}
	}
}

// lostShared looks whether a program is still in the network of the task that it shares it
// with. moved: that runs in another namespace now; gone says that it does not run.
func (r *runner) lostShared(ctx context.Context, st runtime.Status) (moved bool, gone string) {
	r.mu.Lock()
	id := r.task.Spec.NetworkOf
	other := r.runners[id]
	ns := ""
	if other != nil {
		ns = other.ns
	}
	r.mu.Unlock()
	if id == "" || st.State != runtime.Running || st.PID == 0 {
		return false, ""
	}
	if other == nil {
		return false, "it has no network: the task whose network it shared was removed"
	}
	if its, err := other.programState(ctx); err != nil || its.State != runtime.Running {
		return false, fmt.Sprintf("it has no network until task %s, whose network it shares, runs again", other.name())
	}
	if ns == "" {
		return false, "" // the node's own
	}
	mine, err1 := os.Stat(fmt.Sprintf("/proc/%d/ns/net", st.PID))
	now, err2 := os.Stat(spec.NetnsDir + "/" + ns)
	return err1 == nil && err2 == nil && !os.SameFile(mine, now), ""
}

// follow stops the program, to have it started again where the network that it shares is.
func (r *runner) follow(ctx context.Context) error {
	r.log.Info("restarting a task, because the task whose network it shares was restarted", "task", r.name())
	r.mu.Lock()
	signal, grace := r.task.StopWith()
	r.mu.Unlock()
	if err := r.rt.Stop(ctx, r.id, signal, grace); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if r.unwanted() != "" {
		return r.stop(ctx, spec.TaskShutdown, noCause)
	}
	return errMoved
}
