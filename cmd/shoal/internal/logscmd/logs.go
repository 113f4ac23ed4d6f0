// Package logscmd implements 'shoal logs' and 'shoal svc logs'.
package logscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/moment"
	"github.com/shoalnet/shoal/internal/api/client"
)

// New returns the command 'logs'.
func New(c *cli.Env) *cobra.Command {
	lf := &logFlags{}
	cmd := &cobra.Command{Use: "logs [flags] TASK", Short: "Fetch the logs of a task", Args: cli.Exactly(1),
		Long: `Logs shows the output of a task on any node. TASK is a name, an ID, or SERVICE.SLOT for a
replica. With -f it continues until the task ends, even if the node's agent restarts.`,
		Example: `  shoal logs -f --tail 10 c1
  shoal logs -t --since 10m --until 5m web.1
  shoal logs --since 2026-01-02T15:04:05 c1`,
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := lf.options(cmd)
			if err != nil {
				return err
			}
			ctx := cmd.Context()
			for again := true; ; again = false {
				t, err := c.RunningTask(ctx, args[0])
				if err != nil {
					if _, wire := err.(*connect.Error); !wire {
						if t = c.API().FindAnywhere(ctx, args[0]); t != nil {
							err = nil
						}
					}
					if err != nil {
						return c.PointTo(ctx, args[0], err, "use 'shoal svc logs NAME'")
					}
				}
				err = c.API().TaskLogs(ctx, t, o, logSink(c, lf))
				if again && errors.Is(err, client.ErrOutputGone) && args[0] != t.Id && args[0] != t.Name {
					continue // SERVICE.SLOT is another by now
				}
				return cli.UntilStopped(ctx, err)
			}
		}}
	lf.add(cmd.Flags())
	return cmd
}

// tail is the value of --tail, as the API has it.
type tail int32

// Set implements pflag.Value. A negative number is all, as it is for Docker.
func (t *tail) Set(s string) error {
	if s == "all" {
		*t = 0
		return nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	switch {
	case err != nil:
		return errors.New(`want a number of lines, or "all"`)
	case n < 0:
		*t = 0
	case n == 0:
		*t = -1
	default:
		*t = tail(min(n, math.MaxInt32))
	}
	return nil
}

func (t *tail) String() string {
	switch {
	case *t == 0:
		return "all"
	case *t < 0:
		return "0"
	}
	return strconv.Itoa(int(*t))
}

// Type implements pflag.Value.
func (*tail) Type() string { return "lines" }

// logFlags are the flags of logs and svc logs.
type logFlags struct {
	follow, timestamps, details   bool
	prefix                        bool // begin each line with the task's name
	noTaskIDs, noResolve, noTrunc bool
	tail                          tail
	since, until                  string
	labels                        map[string]string // of the service
	names                         map[string]string // of nodes
}

func (lf *logFlags) add(f *pflag.FlagSet) {
	f.BoolVarP(&lf.follow, "follow", "f", false, "follow log output")
	f.BoolVarP(&lf.timestamps, "timestamps", "t", false, "show timestamps")
	f.VarP(&lf.tail, "tail", "n", "number of lines to show from the end of each task's log, or all")
	f.StringVar(&lf.since, "since", "", "show lines since a time, like 2006-01-02T15:04:05 or a Unix timestamp, or a relative time, like 10m for 10 minutes ago")
	f.StringVar(&lf.until, "until", "", "show lines until a time, in the format of --since; --follow ends then")
	f.BoolVar(&lf.details, "details", false, "show the task's labels in each line")
}

func (lf *logFlags) options(cmd *cobra.Command) (o client.LogOptions, err error) {
	now := time.Now()
	if o.Since, err = moment.Parse(lf.since, now); err != nil {
		return o, cli.UsageError(cmd, fmt.Errorf("--since: %w", err))
	}
	if o.Until, err = moment.Parse(lf.until, now); err != nil {
		return o, cli.UsageError(cmd, fmt.Errorf("--until: %w", err))
	}
	o.Follow, o.Tail = lf.follow, int32(lf.tail)
	return o, nil
}

// logTime is the form of Docker's --timestamps: nine places, in UTC.
const logTime = "2006-01-02T15:04:05.000000000Z"

// line is one line as it is shown.
func (lf *logFlags) line(t *shoalv1.Task, m *shoalv1.LogsResponse) []byte {
	var b []byte
	if lf.timestamps {
		b = append(time.Unix(0, m.AtNs).UTC().AppendFormat(b, logTime), ' ')
	}
	if lf.prefix {
		b = fmt.Appendf(b, "%s@%s | ", lf.taskName(t), cmp.Or(lf.node(t.Node), t.Node))
	}
	if lf.details {
		b = append(append(b, details(lf.labels, t.GetSpec().GetLabels())...), ' ')
	}
	return append(append(b, m.Line...), '\n')
}

func (lf *logFlags) node(id string) string {
	if lf.noResolve {
		return id
	}
	return lf.names[id]
}

func (lf *logFlags) taskName(t *shoalv1.Task) string {
	name := t.Name
	if t.Service == "" {
		if lf.noResolve {
			return t.Id
		}
		return name
	}
	if lf.noResolve {
		name = fmt.Sprintf("%s.%d.%s", t.Service, t.Slot, t.Id)
	}
	if i := strings.LastIndexByte(name, '.'); lf.noTaskIDs && i > 0 {
		name = name[:i]
	}
	return name
}

// details are labels as Docker's --details shows them: KEY=VALUE,… with what would
// be taken for a separator escaped.
func details(maps ...map[string]string) string {
	all := map[string]string{}
	for _, m := range maps {
		for k, v := range m {
			all[k] = v
		}
	}
	var out []string
	for k, v := range all {
		out = append(out, url.QueryEscape(k)+"="+url.QueryEscape(v))
	}
	slices.Sort(out)
	return strings.Join(out, ",")
}

// OfService returns the command 'svc logs'.
func OfService(c *cli.Env) *cobra.Command {
	lf := &logFlags{}
	var raw bool
	cmd := &cobra.Command{Use: "logs [flags] SERVICE|TASK", Short: "Fetch the logs of a service or task", Args: cli.Exactly(1),
		Long: `Logs shows the output of a service's tasks in order of time, or of one task. With -f it
includes tasks that start later, and continues until the service is removed.`,
		Example: `  shoal svc logs -f web
  shoal svc logs -f --tail 0 --raw web
  shoal svc logs -t --since 10m --no-task-ids web`,
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := lf.options(cmd)
			if err != nil {
				return err
			}
			ctx := cmd.Context()
			lf.prefix = !raw
			svc, t, err := c.API().ServiceOrTask(ctx, args[0])
			if err != nil {
				return err
			}
			if t != nil {
				return cli.UntilStopped(ctx, c.API().TaskLogs(ctx, t, o, logSink(c, lf)))
			}
			lf.labels = svc.GetSpec().GetLabels()
			sink := logSink(c, lf)
			if lf.follow {
				return cli.UntilStopped(ctx, c.API().ServiceLogs(ctx, svc.Id, svc.GetSpec().GetName(), o, sink))
			}
			type entry struct {
				t *shoalv1.Task
				m *shoalv1.LogsResponse
			}
			var all []entry
			show := sink.Line
			sink.Line = func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
				all = append(all, entry{t, &shoalv1.LogsResponse{AtNs: m.AtNs, Stderr: m.Stderr, Line: slices.Clone(m.Line)}})
			}
			err = c.API().ServiceLogs(ctx, svc.Id, svc.GetSpec().GetName(), o, sink)
			slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.m.AtNs, b.m.AtNs) })
			for _, e := range all {
				show(e.t, e.m)
			}
			return cli.UntilStopped(ctx, err)
		}}
	f := cmd.Flags()
	lf.add(f)
	f.BoolVar(&raw, "raw", false, "don't show task names")
	f.BoolVar(&lf.noTaskIDs, "no-task-ids", false, "don't include task IDs in the names")
	f.BoolVar(&lf.noResolve, "no-resolve", false, "don't map IDs to names in output")
	f.BoolVar(&lf.noTrunc, "no-trunc", false, "accepted for compatibility with Docker; IDs are never truncated")
	return cmd
}

// logSink prints output, standard error as such. That it can't be written ends the
// process, as nobody reads it.
func logSink(c *cli.Env, lf *logFlags) client.LogSink {
	return client.LogSink{
		Line: func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
			if lf.prefix && lf.names[t.Node] == "" && !lf.noResolve {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				if _, m, err := c.Nodes(ctx); err == nil {
					lf.names = m
				}
				cancel()
			}
			w := c.Out
			if m.Stderr {
				w = c.Err
			}
			_, _ = cli.Raw(w).Write(lf.line(t, m))
		},
		Note: func(t *shoalv1.Task, text string) {
			if t != nil {
				text = "task " + t.Name + ": " + text
			}
			fmt.Fprintln(c.Err, "shoal:", text)
		},
	}
}
