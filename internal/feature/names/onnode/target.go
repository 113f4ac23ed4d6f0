package onnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/feature/names"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

const (
	// patience is how long a process may take for a small request before it is replaced. The queries that wait
	// meanwhile are still answered in time: C libraries wait 5 s. Each replacement doubles it, for a slow machine.
	patience, maxPatience = 2 * time.Second, 32 * time.Second
	// longPatience is added for a process that starts, and for a cache.
	longPatience = 10 * time.Second
	// perName is added for each service and endpoint of a change.
	perName = time.Millisecond
	// restartEvery limits how often a process is started.
	restartEvery = 200 * time.Millisecond
)

// target implements reconcile.Target. Its observed state is whether the process is up to date.
type target struct {
	*remote
	launcher Launcher
	log      *slog.Logger

	adopted  bool
	older    []*child // of other binaries or settings
	started  time.Time
	heard    time.Time // the last reply of the current process
	patience time.Duration
}

// update is the only operation.
type update struct{}

func (update) Object() string { return "the name server" }
func (update) String() string { return "update the name server" }

// Observe implements reconcile.Target.
func (t *target) Observe(ctx context.Context, _ struct{}) (upToDate bool, err error) {
	if !t.adopted {
		t.adopted = true
		t.adopt(ctx)
	}
	for _, c := range slices.Clone(t.older) {
		if c.hasEnded() {
			_ = t.end(ctx, c, errEnded) // it has a successor
		}
	}
	c := t.current.Load()
	if c == nil {
		return false, nil
	}
	if (c.hasEnded() || time.Since(t.heard) > reconcile.DefaultPeriod/2) && t.send(ctx, c, names.Request{}, 0) != nil {
		return false, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return c.version == t.version+1, nil
}

// Diff implements reconcile.Target.
func (t *target) Diff(_ struct{}, upToDate bool, now time.Time) ([]reconcile.Op, time.Time) {
	if upToDate {
		return nil, time.Time{}
	}
	if next := t.started.Add(restartEvery); t.current.Load() == nil && now.Before(next) {
		return nil, next
	}
	return []reconcile.Op{update{}}, time.Time{}
}

// Apply implements reconcile.Target.
func (t *target) Apply(ctx context.Context, _ reconcile.Op) error {
	t.mu.Lock()
	t.closeUnused()
	version, view, nodes, tasks := t.version, t.view, t.nodes, maps.Clone(t.tasks)
	t.mu.Unlock()
	c, err := t.running(ctx)
	if err != nil {
		return err
	}
	if view != nil {
		if change := c.sender.Next(view, nodes); change != nil {
			size := time.Duration(len(change.Services) + len(change.Endpoints))
			if err := t.send(ctx, c, names.Request{Change: change}, size*perName); err != nil {
				return err
			}
			if change.Whole {
				t.takeOver(ctx, c)
			}
		}
	}
	if err := t.sendTasks(ctx, c, tasks); err != nil {
		return err
	}
	if c.sender.Complete() {
		t.retireOlder(ctx)
	}
	c.version = version + 1
	return nil
}

// adopt connects to the processes that the last agent has left.
func (t *target) adopt(ctx context.Context) {
	for _, socket := range t.launcher.Sockets() {
		c, identity, err := t.attach(ctx, socket, t.patience)
		switch {
		case err != nil:
			continue
		case identity == t.launcher.Identity() && t.current.Load() == nil:
			t.current.Store(c)
		default:
			t.older = append(t.older, c)
		}
		t.log.Info("adopted a running name server", "tasks", len(c.inodes))
	}
}

// running returns the current process, which it starts if there is none.
func (t *target) running(ctx context.Context) (*child, error) {
	if c := t.current.Load(); c != nil {
		return c, nil
	}
	t.started = time.Now()
	socket, err := t.launcher.Start()
	if err != nil {
		return nil, fmt.Errorf("start its process: %w", err)
	}
	c, _, err := t.attach(ctx, socket, t.patience+longPatience)
	if err == nil {
		t.current.Store(c)
	}
	return c, err
}

// attach connects to a process, and returns its identity. It ends a process that doesn't answer.
func (t *target) attach(ctx context.Context, socket string, patience time.Duration) (*child, string, error) {
	c, err := connect(socket, t.loop.Wake)
	if err != nil {
		return nil, "", errors.Join(err, t.launcher.End(socket))
	}
	reply, err := c.call(ctx, patience, names.Request{Hello: true})
	if err == nil && reply.State == nil {
		err = errors.New("its reply is incomplete")
	}
	if err != nil {
		return nil, "", t.end(ctx, c, err)
	}
	maps.Copy(c.inodes, reply.State.Tasks)
	c.retired = reply.State.Identity == ""
	return c, reply.State.Identity, nil
}

// send makes a call that may take some extra time. It ends a process that no longer responds.
func (t *target) send(ctx context.Context, c *child, req names.Request, extra time.Duration, fds ...int) error {
	_, err := c.call(ctx, t.patience+extra, req, fds...)
	if err != nil && c.hasEnded() {
		return t.end(ctx, c, err)
	}
	t.heard = time.Now()
	return err
}

// end kills and forgets a process, and returns why. An agent that is stopping leaves it running.
func (t *target) end(ctx context.Context, c *child, cause error) error {
	c.close()
	t.current.CompareAndSwap(c, nil)
	t.older = slices.DeleteFunc(t.older, func(o *child) bool { return o == c })
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(cause, errHangs) {
		t.patience = min(2*t.patience, maxPatience)
	}
	why := cmp.Or(t.launcher.Output(c.socket), cause.Error())
	if err := t.launcher.End(c.socket); err != nil {
		t.log.Error("can't end a name server", "error", err)
	}
	if !c.retired {
		t.log.Warn("the name server has ended unexpectedly", "cause", why)
	}
	return errors.New("its process has ended: " + why)
}

// sendTasks has a process serve the tasks. Before its names are complete, it leaves earlier agents' tasks as they are.
func (t *target) sendTasks(ctx context.Context, c *child, tasks map[string]*task) error {
	complete := c.sender.Complete()
	for id := range c.inodes {
		if tasks[id] == nil && (complete || c.sent[id] != nil) {
			if err := t.send(ctx, c, names.Request{Drop: id}, 0); err != nil {
				return err
			}
			delete(c.inodes, id)
			delete(c.sent, id)
		}
	}
	for id, task := range tasks {
		serves := func(p *child) bool { return p.inodes[id] == task.inode }
		if c.sent[id] == task || !complete && c.sent[id] == nil && (serves(c) || slices.ContainsFunc(t.older, serves)) {
			continue
		}
		var fds []int
		if !serves(c) {
			fds = task.sockets[:]
		}
		if err := t.send(ctx, c, names.Request{Task: &task.Task}, 0, fds...); err != nil {
			return err
		}
		c.inodes[id], c.sent[id] = task.inode, task
	}
	return nil
}

// takeOver gives a process the caches of the older ones, and kills those that this agent can't reach.
func (t *target) takeOver(ctx context.Context, c *child) {
	known := []string{c.socket}
	for _, old := range t.older {
		known = append(known, old.socket)
		reply, err := old.call(ctx, t.patience, names.Request{Memory: true})
		if err == nil {
			_, err = c.call(ctx, t.patience+longPatience, names.Request{Recall: reply.Memory})
		}
		if err != nil && ctx.Err() == nil && !old.retired {
			t.log.Warn("can't take over the cache of the last name server", "error", err)
		}
	}
	if err := t.launcher.EndOthers(known...); err != nil {
		t.log.Error("can't end a name server", "error", err)
	}
}

// retireOlder has the older processes finish. One that fails to has ended, and Observe removes it.
func (t *target) retireOlder(ctx context.Context) {
	for _, c := range t.older {
		if !c.retired {
			c.retired = true
			clear(c.inodes)
			_, _ = c.call(ctx, t.patience, names.Request{Retire: true})
		}
	}
}

// close leaves the processes running.
func (t *target) close() {
	for _, c := range append(t.older, t.current.Swap(nil)) {
		if c != nil {
			c.close()
		}
	}
}
