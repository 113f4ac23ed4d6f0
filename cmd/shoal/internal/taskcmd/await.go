package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// awaitRunning waits until a task's run is there, and has that said.
func awaitRunning(ctx context.Context, c *cli.Env, t *shoalv1.Task, runs func()) error {
	id, run := t.Id, t.Run
	var since time.Time // since when its program runs and is not healthy yet
	watch := c.API().Watch(&shoalv1.WatchRequest{Tasks: []string{id}})
	defer watch.Close()
	for {
		now, err := watch.Next(ctx)
		if client.IsRetryable(err) && sleep.For(ctx, 200*time.Millisecond) {
			continue // the managers will answer again
		}
		switch ts := now.GetTasks(); {
		case err != nil:
			return err
		case len(ts) > 0:
			t = ts[0]
		case t.Spec.GetAutoRemove():
			runs() // it has run, and is gone already
			return nil
		default:
			return fmt.Errorf("task %s was removed in the meantime", t.Name)
		}
		st, err := spec.ParseTaskState(t.GetStatus().GetState())
		if err != nil {
			return err
		}
		if t.GetStatus().GetRun() < run {
			if node := downNode(ctx, c, t); node != "" {
				return cli.Pending("node %s is down, and has not confirmed the restart of task %s: it restarts the task when it is back", node, t.GetName())
			}
			continue // the one before ends
		}
		if st == spec.TaskFailed && t.GetSpec().GetRestart() != "" && ranToEnd(t) {
			runs() // it has run, as often as its policy has it
			return nil
		}
		if st.Ended() && st != spec.TaskComplete {
			failed := taskFailed(c, t)
			if t.Spec.GetAutoRemove() {
				return errors.Join(failed, removeTask(ctx, c, id))
			}
			return failed
		}
		if t.GetSpec().GetRestart() != "" && st == spec.TaskPreparing && causeof.Task(t).Arg(cause.Restart) != "" {
			runs() // it has run
			return nil
		}
		if st == spec.TaskStarting && since.IsZero() {
			since = time.Now()
		}
		if why := unhealthy(t, since, time.Now()); why != "" {
			// It is there, and goes on: see the health checks of tasks.
			runs()
			return fmt.Errorf("task %s is running but unhealthy: %s: see 'shoal logs %s', or remove it with %s",
				t.GetName(), why, t.GetName(), advice.DestroyTask.For(t.GetName()))
		}
		if st >= spec.TaskRunning {
			runs()
			c.Warn(t.Faults)
			return nil
		}
	}
}

// downNode returns the name of a lost task's node while that is down, or else "".
func downNode(ctx context.Context, c *cli.Env, t *shoalv1.Task) string {
	if !client.Lost(t) {
		return ""
	}
	nodes, _, err := c.API().Nodes(ctx, t.GetNode())
	if err != nil || nodes[0].GetStatus() != spec.NodeDown {
		return ""
	}
	return nodes[0].GetName()
}

// ranToEnd reports whether a task's program ran to its own end, even if the kernel killed one of its children.
func ranToEnd(t *shoalv1.Task) bool {
	const killed = 128 + 9
	code := causeof.Task(t).Code
	return code == cause.Exited || code == cause.OutOfMemory && t.GetStatus().GetExitCode() != killed
}

// healthSlack is how long after its time a first success of a health check is waited for.
const healthSlack = 10 * time.Second

// unhealthy tells why a starting task is given up on: its node says that its health
// check fails, or there was time enough for it to succeed.
func unhealthy(t *shoalv1.Task, since, now time.Time) string {
	msg := t.GetStatus().GetMessage()
	if t.GetStatus().GetState() != spec.TaskStarting.String() {
		return ""
	}
	if why := causeof.Task(t); why.Code == cause.Unhealthy {
		return strings.TrimSuffix(cause.Outcome(why)+"; "+why.Arg(cause.Note), "; ")
	}
	h := api.ToHealthCheck(t.GetSpec().GetHealth())
	if h == nil || h.Disabled || since.IsZero() {
		return ""
	}
	if bound := h.Patience() + h.WithDefaults().Timeout + healthSlack; now.Sub(since) > bound {
		return cmp.Or(msg, "its health check has not succeeded in "+bound.String())
	}
	return ""
}

// removeTask makes the managers forget a task; that they have is no error.
func removeTask(ctx context.Context, c *cli.Env, id string) error {
	err := c.API().StopTask(context.WithoutCancel(ctx), &shoalv1.StopTaskRequest{Ref: id, Remove: true})
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// taskFailed reports a task that could not run. 125 is Docker's status for that.
func taskFailed(c *cli.Env, t *shoalv1.Task) error {
	code := cmp.Or(int(t.GetStatus().GetExitCode()), 125)
	if t.GetSpec().GetAutoRemove() {
		return &cli.ExitError{Code: code, Err: fmt.Errorf("task %s %s: %s", t.Name, t.GetStatus().GetState(), t.GetStatus().GetMessage())}
	}
	return &cli.ExitError{Code: code, Err: fmt.Errorf("task %s %s: %s: see 'shoal logs %s'; %s frees its name",
		t.GetName(), t.GetStatus().GetState(), t.GetStatus().GetMessage(), t.GetName(), advice.RemoveTask.For(t.GetName()))}
}
