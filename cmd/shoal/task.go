package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/spec"
)

// createInto makes a task and writes its ID to a file, if there is to be one: before it
// is made it is known that this can be done.
func (c *cli) createInto(ctx context.Context, req *shoalv1.CreateTaskRequest, file string) (*shoalv1.Task, error) {
	if file == "" {
		return c.api().CreateTask(ctx, req)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("--cidfile %s: file exists (it may belong to another task): remove it, or use another name", file)
	}
	if err != nil {
		return nil, fmt.Errorf("--cidfile: %w", err)
	}
	defer f.Close()
	t, err := c.api().CreateTask(ctx, req)
	if err != nil {
		_ = os.Remove(file)
		return nil, err
	}
	if _, err := f.WriteString(t.Id); err != nil {
		return nil, fmt.Errorf("--cidfile: task %s was created, but its ID can't be written: %w", t.Id, err)
	}
	return t, nil
}

func (c *cli) runCmd() *cobra.Command {
	var flags *serviceflags.Flags
	var detach, remove, stdin, quiet bool
	proxy := true
	var restart, cidfile string
	var volumesFrom []string
	var platform platformFlag
	var publishAll bool
	req := &shoalv1.CreateTaskRequest{}
	cmd := &cobra.Command{
		Use: "run [flags] IMAGE|-- [COMMAND] [ARG...]", Short: "Create and run a task on one node (default: this one)", Args: cobra.ArbitraryArgs,
		Long: `Run starts a single task from an image or, after --, from a program of the node. It runs on
this node, or on the one given with --node.

In the foreground it shows the task's output, forwards signals, and returns the task's exit
status. The status is 125 if the task can't be created, 126 if the command can't be executed,
and 127 if it isn't found. With -d it prints the task's ID.`,
		Example: `  shoal run --rm -it --network app debian bash
  shoal run -d --name c1 --network app -- sleep 3600
  shoal run --rm --network app -- curl -s http://web/
  shoal run -it --rm --network app -- bash`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			// Docker's status for what is not the program's.
			defer func() {
				var exit *exitError
				if err != nil && !errors.As(err, &exit) {
					err = &exitError{code: 125, err: err}
				}
			}()
			if len(args) == 0 {
				return usageError(cmd, fmt.Errorf("no image and no command: add an image, or a program installed on the node after --, like: shoal run --network app -- sleep 60"))
			}
			if err := platform.parse(cmd); err != nil {
				return err
			}
			given, err := flags.Task(args)
			if err != nil {
				return usageError(cmd, err)
			}
			req.Spec, req.Networks, req.Ports = given.Spec, given.Networks, given.Ports
			req.Spec.Attach, req.Spec.Stdin, req.Spec.AutoRemove = !detach, stdin, remove
			if req.Spec.Restart = restart; restart == spec.RestartNo {
				req.Spec.Restart = ""
			}
			if req.Spec.Tty {
				req.Spec.Env = append([]string{"TERM=" + cmp.Or(os.Getenv("TERM"), "xterm")}, req.Spec.Env...)
			}
			if !detach && req.Spec.Tty {
				if _, err := c.ownTerminal(stdin); err != nil {
					return err
				}
			}
			if given.SharesWith != "" {
				if err := c.shareNetwork(cmd.Context(), req, given.SharesWith, publishAll); err != nil {
					return usageErrorOf(cmd, err)
				}
			}
			if req.Name == "" && len(req.Spec.Links) > 0 {
				req.Name = "task-" + spec.NewID()[:6]
			}
			if req.Spec.NetworkOf == "" {
				if err := c.api().Link(cmd.Context(), req.Spec, req.Name, req.Networks); err != nil {
					return err
				}
			}
			if err := c.api().VolumesFrom(cmd.Context(), req, volumesFrom); err != nil {
				return err
			}
			if req.Node == "" {
				if req.Node, err = c.self(cmd.Context()); err != nil {
					return err
				}
			}
			if err := platform.check(cmd.Context(), c, req.Node); err != nil {
				return err
			}
			if publishAll {
				more, err := c.exposed(cmd.Context(), req, req.Spec.Expose)
				if err != nil {
					return err
				}
				req.Ports = append(req.Ports, more...)
			}
			t, err := c.createInto(cmd.Context(), req, cidfile)
			if err != nil {
				return err
			}
			if detach {
				return c.awaitRunning(cmd.Context(), t, func() { fmt.Fprintln(c.out, t.Id) })
			}
			return c.attend(cmd.Context(), t, t.Spec.Stdin, proxy)
		},
	}
	f := cmd.Flags()
	f.SetInterspersed(false)
	f.BoolVarP(&detach, "detach", "d", false, "run the task in the background and print its ID")
	f.StringVar(&restart, "restart", spec.RestartNo, "restart policy to apply when the task exits: no, on-failure[:ATTEMPTS], always or unless-stopped")
	f.BoolVar(&remove, "rm", false, "automatically remove the task and its output when it exits")
	f.BoolVarP(&stdin, "interactive", "i", false, "keep standard input open")
	f.StringVar(&cidfile, "cidfile", "", "write the task ID to a new file")
	f.BoolVar(&proxy, "sig-proxy", true, "proxy received signals to the process (without -d)")
	f.BoolVarP(&quiet, "quiet", "q", false, "accepted for compatibility with Docker; the pull output is never shown")
	_ = f.MarkHidden("quiet")
	f.StringVar(&req.Name, "name", "", "task name, which is also its DNS name")
	f.StringVar(&req.Node, "node", "", "node to run the task on (default: this one)")
	f.BoolVarP(&publishAll, "publish-all", "P", false, "publish all exposed ports to free ports of the node")
	f.StringArrayVar(&volumesFrom, "volumes-from", nil, "mount the volumes of another container, TASK[:ro] (repeatable)")
	platform.add(f)
	flags = serviceflags.Add(cmd, serviceflags.Run, c.api)
	f.Bool("help", false, "help for run") // -h is Docker's for --hostname
	_ = cmd.RegisterFlagCompletionFunc("node", c.complete(c.nodeNames))
	_ = cmd.RegisterFlagCompletionFunc("restart", cobra.FixedCompletions([]string{spec.RestartNo, spec.RestartOnFailure, spec.RestartAlways, spec.RestartUnlessStopped}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// awaitRunning waits until a task's run is there, and has that said.
func (c *cli) awaitRunning(ctx context.Context, t *shoalv1.Task, runs func()) error {
	id, run := t.Id, t.Run
	var since time.Time // since when its program runs and is not healthy yet
	watch := c.api().Watch(&shoalv1.WatchRequest{Tasks: []string{id}})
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
			continue // the one before ends
		}
		if st == spec.TaskFailed && t.GetSpec().GetRestart() != "" && strings.HasPrefix(t.GetStatus().GetMessage(), "exit status ") {
			runs() // it has run, as often as its policy has it
			return nil
		}
		if st.Ended() && st != spec.TaskComplete {
			failed := c.taskFailed(t)
			if t.Spec.GetAutoRemove() {
				return errors.Join(failed, c.removeTask(ctx, id))
			}
			return failed
		}
		if t.GetSpec().GetRestart() != "" && st == spec.TaskPreparing && strings.Contains(t.GetStatus().GetMessage(), "; restart ") {
			runs() // it has run
			return nil
		}
		if st == spec.TaskStarting && since.IsZero() {
			since = time.Now()
		}
		if why := unhealthy(t, since, time.Now()); why != "" {
			// It is there, and goes on: see the health checks of tasks.
			runs()
			return fmt.Errorf("task %s is running but unhealthy: %s: see 'shoal logs %s', or remove it with 'shoal rm -f %s'", t.Name, why, t.Name, t.Name)
		}
		if st >= spec.TaskRunning {
			runs()
			c.warn(t.Faults)
			return nil
		}
	}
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
	if why, ok := strings.CutPrefix(msg, spec.Unhealthy); ok {
		return why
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
func (c *cli) removeTask(ctx context.Context, id string) error {
	err := c.api().StopTask(context.WithoutCancel(ctx), &shoalv1.StopTaskRequest{Ref: id, Remove: true})
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// taskFailed reports a task that could not run. 125 is Docker's status for that.
func (c *cli) taskFailed(t *shoalv1.Task) error {
	code := cmp.Or(int(t.GetStatus().GetExitCode()), 125)
	if t.GetSpec().GetAutoRemove() {
		return &exitError{code: code, err: fmt.Errorf("task %s %s: %s", t.Name, t.GetStatus().GetState(), t.GetStatus().GetMessage())}
	}
	return &exitError{code: code, err: fmt.Errorf("task %s %s: %s: see 'shoal logs %s'; 'shoal rm %s' frees its name", t.Name, t.GetStatus().GetState(), t.GetStatus().GetMessage(), t.Name, t.Name)}
}

func (c *cli) psCmd() *cobra.Command {
	req := &shoalv1.ListTasksRequest{}
	l := c.taskListing()
	cmd := &cobra.Command{Use: "ps", Short: "List the tasks of all nodes", Args: exactly(0),
		Example: "  shoal ps --filter node=node2 --filter state=running\n  shoal ps -a --format '{{.Name}} {{.State}}'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			tasks, err := c.tasks(cmd.Context(), req)
			if err != nil {
				return err
			}
			return l.show(cmd, tasks)
		}}
	cmd.Flags().BoolVarP(&req.All, "all", "a", false, "show all tasks (default: only running ones)")
	cmd.Flags().StringVar(&req.Node, "node", "", "only show tasks of this node")
	_ = cmd.RegisterFlagCompletionFunc("node", c.complete(c.nodeNames))
	l.add(c, cmd)
	return cmd
}

func (c *cli) stopCmd() *cobra.Command {
	var how stopFlags
	cmd := &cobra.Command{Use: "stop [flags] TASK [TASK...]", Short: "Stop tasks created with shoal run", Args: atLeast(1),
		Long: `Stop sends tasks their stop signal, and kills them after the grace period. Stopped tasks keep
their output, and 'shoal start' runs them again.`,
		Example:           "  shoal stop c1\n  shoal stop -t 60 -s INT c1",
		ValidArgsFunction: c.complete(c.taskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := how.stopping(cmd)
			if err != nil {
				return err
			}
			return c.endTasks(cmd.Context(), args, false, s)
		}}
	how.add(cmd)
	return cmd
}

func (c *cli) rmCmd() *cobra.Command {
	var force bool
	cmd := &cobra.Command{Use: "rm TASK [TASK...]", Short: "Remove tasks created with shoal run", Aliases: []string{"remove"}, Args: atLeast(1),
		ValidArgsFunction: c.complete(c.taskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !force {
				for _, a := range args {
					t, err := c.task(cmd.Context(), a)
					if err != nil {
						return c.pointTo(cmd.Context(), a, err, "use 'shoal svc rm NAME'")
					}
					if !ended(t) && t.Service == "" {
						return fmt.Errorf("task %s is %s: run 'shoal stop %s' first, or 'shoal rm -f %s'", t.Name, t.GetStatus().GetState(), a, a)
					}
				}
			}
			return c.endTasks(cmd.Context(), args, true, nil)
		}}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "stop running tasks first")
	return cmd
}

// endTasks asks for the end of tasks, and waits for it.
func (c *cli) endTasks(ctx context.Context, refs []string, remove bool, how *shoalv1.Stopping) error {
	return c.forEach(refs, func(ref string) error {
		t, err := c.task(ctx, ref)
		if err != nil {
			how := "use 'shoal svc scale NAME=0', or 'shoal svc rm NAME'"
			if remove {
				how = "use 'shoal svc rm NAME'"
			}
			return c.pointTo(ctx, ref, err, how)
		}
		if t.Service != "" {
			return fmt.Errorf("task %s is a replica of a service, which would replace it: use 'shoal svc scale' or 'shoal svc rm'", t.Name)
		}
		if err := c.api().StopTask(ctx, &shoalv1.StopTaskRequest{Ref: t.Id, Remove: remove, Stopping: how}); err != nil {
			return err
		}
		done := c.progress("Stopping " + t.Name)
		defer done()
		grace := time.Duration(t.GetSpec().GetStopGraceMs()) * time.Millisecond
		if how != nil && how.GraceNs != nil {
			grace = time.Duration(how.GetGraceNs())
		}
		limit := time.Now().Add(grace + 20*time.Second)
		watch := c.api().Watch(&shoalv1.WatchRequest{Tasks: []string{t.Id}})
		defer watch.Close()
		for grace < 0 || time.Now().Before(limit) {
			now, err := watch.Next(ctx)
			if client.IsRetryable(err) && sleep.For(ctx, 200*time.Millisecond) {
				continue // the managers will answer again
			}
			if err != nil {
				return err
			}
			if ts := now.GetTasks(); len(ts) == 0 || !remove && ended(ts[0]) {
				return nil
			}
		}
		return pending("task %s was asked to stop, but its node has not confirmed it: see 'shoal ps -a'", t.Name)
	})
}

// pointTo makes of the error that no task has a name what to do instead, if a
// service has it: a text with its NAME and its REPLICAS.
func (c *cli) pointTo(ctx context.Context, ref string, err error, how string) error {
	svcs, serr := c.services(ctx, ref)
	if serr != nil || len(svcs) != 1 {
		return err
	}
	name, replicas := svcs[0].GetSpec().GetName(), "none is there, see 'shoal svc ps "+svcs[0].GetSpec().GetName()+"'"
	if ts, terr := c.tasks(ctx, &shoalv1.ListTasksRequest{Service: svcs[0].Id}); terr == nil && len(ts) > 0 {
		var slots []string
		for _, t := range ts {
			if s := fmt.Sprintf("%s.%d", name, t.Slot); !slices.Contains(slots, s) && len(slots) < 5 {
				slots = append(slots, s)
			}
		}
		replicas = strings.Join(slots, ", ")
	}
	return fmt.Errorf("%s is a service, not a task: %s", name, strings.NewReplacer("NAME", name, "REPLICAS", replicas).Replace(how))
}

func (c *cli) execCmd() *cobra.Command {
	start := &shoalv1.ExecRequest_Start{}
	var flags *serviceflags.Flags
	cmd := &cobra.Command{
		Use: "exec [flags] TASK COMMAND [ARG...]", Short: "Execute a command in a running task", Args: cobra.ArbitraryArgs,
		Long: `Exec runs a command in a task on any node, and returns the command's exit status. The status
is 126 if the command can't be executed, and 127 if it isn't found. SERVICE.SLOT names a
replica, such as web.1. With -d the command runs in the background until it or the task ends.`,
		Example: `  shoal exec c1 ip route
  shoal exec -it web.1 bash
  shoal exec -d c1 tcpdump -i eth0 -w /tmp/c1.pcap
  tar -c . | shoal exec -i c1 tar -x -C /tmp`,
		ValidArgsFunction: c.complete(c.taskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "--" {
				args = append(args[:1:1], args[2:]...)
			}
			if len(args) < 2 {
				return usageError(cmd, fmt.Errorf("exec takes a task and a command, like: shoal exec c1 ip addr"))
			}
			given, err := flags.Task(args[1:])
			if err != nil {
				return usageError(cmd, err)
			}
			ts := given.Spec
			start.Command, start.Env, start.Dir, start.User, start.Tty = ts.Command, ts.Env, ts.Dir, ts.User, ts.Tty
			if start.Detach && (start.Stdin || start.Tty) {
				return usageError(cmd, fmt.Errorf("exec -d can't be combined with -i or -t"))
			}
			t, err := c.runningTask(cmd.Context(), args[0])
			if err != nil {
				return c.pointTo(cmd.Context(), args[0], err, "name one of its replicas: REPLICAS")
			}
			if t.Node == "" || ended(t) {
				return fmt.Errorf("task %s is %s: exec needs a running task", t.Name, t.GetStatus().GetState())
			}
			start.Task = t.Id
			err = c.exec(cmd.Context(), t.Node, start)
			var lost *lostError
			if errors.As(err, &lost) {
				if start.Detach {
					return fmt.Errorf("%w: it is unknown whether the command was started", lost)
				}
				return fmt.Errorf("%w, and the command was killed: run it again when the agent is back: shoal %s", lost, quoted(os.Args[1:]))
			}
			return err
		},
	}
	f := cmd.Flags()
	f.SetInterspersed(false)
	f.BoolVarP(&start.Detach, "detach", "d", false, "detached mode: run the command in the background")
	f.BoolVarP(&start.Stdin, "interactive", "i", false, "keep standard input open")
	flags = serviceflags.Add(cmd, serviceflags.Exec, c.api)
	return cmd
}
