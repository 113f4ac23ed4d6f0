package taskcmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

func stopCmd(c *cli.Env) *cobra.Command {
	var how stopFlags
	cmd := &cobra.Command{Use: "stop [flags] TASK [TASK...]", Short: "Stop tasks created with shoal run", Args: cli.AtLeast(1),
		Long: `Stop sends tasks their stop signal, and kills them after the grace period. Stopped tasks keep
their output, and 'shoal start' runs them again. It fails if a task's node is down, because the
task may run on there until the node is back.`,
		Example:           "  shoal stop c1\n  shoal stop -t 60 -s INT c1",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := how.stopping(cmd)
			if err != nil {
				return err
			}
			return endTasks(cmd.Context(), c, args, ending{how: s})
		}}
	how.add(cmd)
	return cmd
}

func rmCmd(c *cli.Env) *cobra.Command {
	var force, volumes bool
	cmd := &cobra.Command{Use: "rm TASK [TASK...]", Short: "Remove tasks created with shoal run", Aliases: []string{"remove"}, Args: cli.AtLeast(1),
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !force {
				for _, a := range args {
					t, err := c.Task(cmd.Context(), a)
					if err != nil {
						return c.PointTo(cmd.Context(), a, err, "use 'shoal svc rm NAME'")
					}
					if !client.Ended(t) && t.Service == "" {
						return fmt.Errorf("task %s is %s: run %s first, or %s",
							t.GetName(), t.GetStatus().GetState(), advice.StopTask.For(a), advice.DestroyTask.For(a))
					}
				}
			}
			return endTasks(cmd.Context(), c, args, ending{remove: true, volumes: volumes})
		}}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "stop running tasks first")
	cmd.Flags().BoolVarP(&volumes, "volumes", "v", false, "remove their anonymous volumes too")
	return cmd
}

// ending says how tasks end.
type ending struct {
	how     *shoalv1.Stopping
	remove  bool
	volumes bool // remove the anonymous ones too
}

// endTasks asks for the end of tasks, and waits for it.
func endTasks(ctx context.Context, c *cli.Env, refs []string, end ending) error {
	remove, how := end.remove, end.how
	return c.ForEach(refs, func(ref string) error {
		t, err := c.Task(ctx, ref)
		if err != nil {
			how := "use 'shoal svc stop NAME', or 'shoal svc rm NAME'"
			if remove {
				how = "use 'shoal svc rm NAME'"
			}
			return c.PointTo(ctx, ref, err, how)
		}
		if t.Service != "" {
			return fmt.Errorf("task %s is a replica of a service, which would replace it: use 'shoal svc stop' or 'shoal svc rm', "+
				"or 'shoal kill' to end only this one", t.Name)
		}
		if remove && !end.volumes {
			if err := keepVolumes(ctx, c, t); err != nil {
				return err
			}
		}
		if err := c.API().StopTask(ctx, &shoalv1.StopTaskRequest{Ref: t.Id, Remove: remove, Stopping: how}); err != nil {
			return err
		}
		done := c.Progress("Stopping " + t.Name)
		defer done()
		grace := time.Duration(t.GetSpec().GetStopGraceMs()) * time.Millisecond
		if how != nil && how.GraceNs != nil {
			grace = time.Duration(how.GetGraceNs())
		}
		limit := time.Now().Add(grace + 20*time.Second)
		watch := c.API().Watch(&shoalv1.WatchRequest{Tasks: []string{t.Id}})
		defer watch.Close()
		warned := false
		for grace < 0 || time.Now().Before(limit) {
			now, err := watch.Next(ctx)
			if client.IsRetryable(err) && sleep.For(ctx, 200*time.Millisecond) {
				continue // the managers will answer again
			}
			if err != nil {
				return err
			}
			if !remove && slices.ContainsFunc(now.GetTasks(), client.Lost) {
				return cli.Pending("%w; it stops when the node is back", mayRunOn(now.GetTasks()[0]))
			}
			if ts := now.GetTasks(); !warned && slices.ContainsFunc(ts, client.Lost) {
				c.Warn(c.API().Unconfirmed(ctx, ts))
				warned = true
			}
			if ts := now.GetTasks(); len(ts) == 0 || !remove && client.Ended(ts[0]) {
				if remove {
					awaitFiles(ctx, c, t)
				}
				return nil
			}
		}
		return cli.Pending("task %s was asked to stop, but its node has not confirmed it: see 'shoal ps -a'", t.Name)
	})
}

// How long a node may take to answer, and to remove a container's files.
const (
	answerTime = 2 * time.Second
	filesTime  = 10 * time.Second
)

// awaitFiles waits until a removed container's node has removed its files, which frees its volumes and its image.
// A node that is down or slow removes them later. With --rm they have gone with the program.
func awaitFiles(ctx context.Context, c *cli.Env, t *shoalv1.Task) {
	if t.GetSpec().GetContainer().GetImage() == "" || t.GetSpec().GetAutoRemove() {
		return
	}
	there := func() bool {
		ctx, cancel := context.WithTimeout(ctx, answerTime)
		defer cancel()
		resp, err := c.Node().Tasks(rpc.OnNode(ctx, t.GetNode()), &shoalv1.TasksRequest{})
		same := func(o *shoalv1.Task) bool { return o.GetId() == t.GetId() }
		return err == nil && slices.ContainsFunc(resp.GetTasks(), same)
	}
	for end := time.Now().Add(filesTime); there() && time.Now().Before(end); {
		if !sleep.For(ctx, 20*time.Millisecond) {
			return
		}
	}
}

// stopFlags say how tasks are to be stopped, other than they say themselves.
type stopFlags struct {
	seconds int
	signal  string
}

func (s *stopFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.IntVarP(&s.seconds, "timeout", "t", 0, "seconds to wait before killing the task; -1: no limit (default: the task's --stop-timeout)")
	f.IntVar(&s.seconds, "time", 0, "same as --timeout")
	_ = f.MarkHidden("time")
	f.StringVarP(&s.signal, "signal", "s", "", "signal to send, a name like INT or a number (default: the task's --stop-signal)")
	_ = cmd.RegisterFlagCompletionFunc("signal", signalNames)
}

var signalNames = cobra.FixedCompletions([]string{"HUP", "INT", "QUIT", "KILL", "USR1", "USR2", "TERM", "STOP", "CONT", "WINCH", "RTMIN+3"}, cobra.ShellCompDirectiveNoFileComp)

// stopping is what the flags say; nil where nothing is said.
func (s *stopFlags) stopping(cmd *cobra.Command) (*shoalv1.Stopping, error) {
	timed := cmd.Flags().Changed("timeout") || cmd.Flags().Changed("time")
	if !timed && s.signal == "" {
		return nil, nil
	}
	if _, err := spec.ParseSignal(s.signal); err != nil {
		return nil, cli.UsageError(cmd, err)
	}
	out := &shoalv1.Stopping{Signal: s.signal}
	if timed {
		if s.seconds < -1 || s.seconds > math.MaxInt32 {
			return nil, cli.UsageError(cmd, fmt.Errorf("--timeout %d is out of range: use seconds, or -1 for no limit", s.seconds))
		}
		ns := (time.Duration(s.seconds) * time.Second).Nanoseconds()
		out.GraceNs = &ns
	}
	return out, nil
}
