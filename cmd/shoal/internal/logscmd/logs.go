// Package logscmd implements 'shoal logs' and 'shoal svc logs'.
package logscmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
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
	"github.com/shoalnet/shoal/internal/model/logsearch"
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
				sink, flush := logSink(c, lf)
				err = c.API().TaskLogs(ctx, t, o, sink)
				flush()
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
	labels                        map[string]map[string]string // by the service's ID
	names                         map[string]string            // of nodes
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
	o.Details = lf.details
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
		b = append(append(b, details(lf.labels[t.GetService()], t.GetSpec().GetLabels())...), ' ')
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
	return ofServices(c, func(args []string) []string { return args }, &cobra.Command{
		Use: "logs [flags] SERVICE|TASK [SERVICE...]", Short: "Fetch the logs of services or of a task", Args: cli.AtLeast(1),
		Long: `Logs shows the output of services in order of time, also that of replaced replicas, or the output of
one task. It says on standard error if a part is missing. With -f it includes tasks that start later,
and continues until the services are removed. ` + cli.SelectionHelp,
		Example: `  shoal svc logs -f web
  shoal svc logs -f --tail 0 --raw web
  shoal svc logs -t --since 24h --grep 'order 4711' web worker`,
		ValidArgsFunction: c.Complete(c.ServiceNames),
	})
}

// OfStack returns the command 'stack logs'.
func OfStack(c *cli.Env, stacks cobra.CompletionFunc) *cobra.Command {
	return ofServices(c, func(args []string) []string { return []string{args[0] + "/" + strings.Join(args[1:], ",")} }, &cobra.Command{
		Use: "logs [flags] STACK [SERVICE...]", Short: "Fetch the logs of a stack's services", Args: cli.AtLeast(1),
		Example: "  shoal stack logs -f shop\n  shoal stack logs --since 24h --grep '(?i)error' shop web worker", ValidArgsFunction: stacks,
	})
}

// ofServices completes a command whose arguments stand for a selection.
func ofServices(c *cli.Env, selection func(args []string) []string, cmd *cobra.Command) *cobra.Command {
	lf := &logFlags{}
	var raw bool
	var pattern string
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o, err := lf.options(cmd)
		if err != nil {
			return err
		}
		compiled, err := logsearch.Compile(pattern)
		if err != nil {
			return cli.UsageError(cmd, fmt.Errorf("--grep: %w", err))
		}
		ctx := cmd.Context()
		o.Pattern, lf.prefix = pattern, !raw
		services, t, err := servicesOrTask(ctx, c, selection(args))
		if err != nil {
			return err
		}
		lf.labels = map[string]map[string]string{}
		for _, s := range services {
			lf.labels[s.GetId()] = labelsOf(s)
		}
		sink, flush := logSink(c, lf)
		defer flush()
		if t == nil {
			return cli.UntilStopped(ctx, c.API().Logs(ctx, services, o, sink))
		}
		show := sink.Line
		sink.Line = func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
			if compiled.Match(m.GetLine()) {
				show(t, m)
			}
		}
		return cli.UntilStopped(ctx, c.API().TaskLogs(ctx, t, o, sink))
	}
	f := cmd.Flags()
	lf.add(f)
	f.StringVar(&pattern, "grep", "", "show only lines that match a regular expression; the nodes search")
	f.BoolVar(&raw, "raw", false, "don't show task names")
	f.BoolVar(&lf.noTaskIDs, "no-task-ids", false, "don't include task IDs in the names")
	f.BoolVar(&lf.noResolve, "no-resolve", false, "don't map IDs to names in output")
	f.BoolVar(&lf.noTrunc, "no-trunc", false, "accepted for compatibility with Docker; IDs are never truncated")
	return cmd
}

// labelsOf returns the labels of a service and of its tasks. The managers may no longer list a task whose output is kept.
func labelsOf(s *shoalv1.Service) map[string]string {
	out := map[string]string{}
	maps.Copy(out, s.GetSpec().GetLabels())
	maps.Copy(out, s.GetSpec().GetTask().GetLabels())
	return out
}

// servicesOrTask returns the services of a selection. A single name may also be a task's.
func servicesOrTask(ctx context.Context, c *cli.Env, words []string) ([]*shoalv1.Service, *shoalv1.Task, error) {
	if len(words) == 1 && !strings.Contains(words[0], "/") {
		s, t, err := c.API().ServiceOrTask(ctx, words[0])
		if s == nil {
			return nil, t, err
		}
		return []*shoalv1.Service{s}, nil, nil
	}
	names, err := c.Selected(ctx, words)
	if err != nil {
		return nil, nil, err
	}
	slices.Sort(names)
	services, err := c.Services(ctx, slices.Compact(names)...)
	return services, nil, err
}

// logSink prints output, standard error as such. That it can't be written ends the
// process, as nobody reads it.
// Without --follow, standard output is written in blocks until flush.
func logSink(c *cli.Env, lf *logFlags) (_ client.LogSink, flush func()) {
	out := bufio.NewWriterSize(cli.Raw(c.Out), 64<<10)
	flush = func() { _ = out.Flush() }
	return client.LogSink{
		Line: func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
			if lf.prefix && lf.names[t.Node] == "" && !lf.noResolve {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				if _, m, err := c.Nodes(ctx); err == nil {
					lf.names = m
				}
				cancel()
			}
			if m.GetStderr() {
				flush()
				_, _ = cli.Raw(c.Err).Write(lf.line(t, m))
				return
			}
			_, _ = out.Write(lf.line(t, m))
			if lf.follow {
				flush()
			}
		},
		Note: func(t *shoalv1.Task, text string) {
			if t != nil {
				text = "task " + t.Name + ": " + text
			}
			flush()
			fmt.Fprintln(c.Err, "shoal:", text)
		},
	}, flush
}
