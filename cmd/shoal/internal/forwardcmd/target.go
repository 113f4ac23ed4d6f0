package forwardcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const retryPause = 200 * time.Millisecond

// target is a service or a task, with the tasks that stand for it now.
type target struct {
	c     *cli.Env
	ref   string
	watch *shoalv1.WatchRequest
	slot  string // what the names of a replica and of its successors begin with; empty: any replica

	mu        sync.Mutex // also held over warnings
	tasks     []*shoalv1.Task
	preferred string // ID of the task that got the last connection
}

func findTarget(ctx context.Context, c *cli.Env, ref string) (*target, error) {
	service, task, err := c.API().ServiceOrTask(ctx, ref)
	if err != nil {
		return nil, err
	}
	t := &target{c: c, ref: ref, watch: &shoalv1.WatchRequest{Tasks: []string{task.GetId()}}}
	if service != nil { // by name: a stack may be removed and deployed again
		t.watch = &shoalv1.WatchRequest{Services: []string{service.GetSpec().GetName()}}
	} else if task.Service != "" {
		t.watch, t.slot = &shoalv1.WatchRequest{Services: []string{task.Service}}, strings.TrimSuffix(task.Name, task.Id)
	}
	w := c.API().Watch(t.watch)
	defer w.Close()
	now, err := w.Next(ctx)
	t.take(now)
	return t, err
}

// follow keeps the tasks up to date until ctx ends, or an error that lasts.
func (t *target) follow(ctx context.Context) error {
	w := t.c.API().Watch(t.watch)
	defer w.Close()
	for {
		now, err := w.Next(ctx)
		if err == nil {
			t.take(now)
		} else if !client.IsRetryable(err) || !sleep.For(ctx, retryPause) {
			return err
		}
	}
}

func (t *target) take(now *shoalv1.WatchResponse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tasks = slices.DeleteFunc(slices.Clone(now.GetTasks()), func(task *shoalv1.Task) bool {
		return task.Node == "" || !strings.HasPrefix(task.Name, t.slot)
	})
}

// ready returns the tasks that take connections. Connections stay with one task while that does.
func (t *target) ready() (out []*shoalv1.Task) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, task := range t.tasks {
		switch {
		case task.Desired != spec.DesiredRunning || task.GetStatus().GetState() != spec.TaskRunning.String():
		case task.Id == t.preferred:
			out = slices.Insert(out, 0, task)
		default:
			out = append(out, task)
		}
	}
	return out
}

func (t *target) prefer(task string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.preferred = task
}

func (t *target) warn(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.c.Err, "warning: "+format+"\n", args...)
}

// check returns an error if the user may not forward a port.
func (t *target) check(ctx context.Context, port uint16) error {
	tasks := t.ready()
	if len(tasks) == 0 {
		t.warn("%s has no running task now", t.ref)
		return nil
	}
	conn, err := t.open(ctx, tasks[0], &shoalv1.ForwardRequest{Port: uint32(port), Check: true})
	if err == nil {
		conn.close()
	} else if lasting(err) {
		return err
	}
	return nil
}

// lasting reports whether another try would end with the same error.
func lasting(err error) bool {
	code := connect.CodeOf(err)
	return code == connect.CodePermissionDenied || code == connect.CodeUnauthenticated || code == connect.CodeUnimplemented
}
