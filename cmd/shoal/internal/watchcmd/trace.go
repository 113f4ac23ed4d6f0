package watchcmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/trace"
)

func traceCmd(c *cli.Env) *cobra.Command {
	var asJSON, connect, live bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "trace [OPTIONS] SOURCE DESTINATION[:PORT[/PROTOCOL]]",
		Short: "Show a packet's path, and where it is dropped",
		Long: `Trace tells whether a connection from SOURCE gets to DESTINATION, and if not, what drops it.
The agents on the path read what their kernels would do, including the rules of other
firewalls. Real packets overrule that: the nodes remember failed connections, and a task or
node as SOURCE sends a first packet of TCP or ICMP. Without --connect it doesn't connect,
so no program sees anything. Sending needs the right to run a command in SOURCE.

SOURCE and DESTINATION are tasks, services, nodes or IP addresses. A name stands for what
it resolves to at SOURCE, for instance a virtual IP; then each replica is tried. A
service as SOURCE stands for one replica on each of up to 8 nodes. The protocol is tcp
(the default), udp, sctp or icmp. Without a PORT, trace doesn't check whether a program
listens. DESTINATION can also be a floating address, or the URL of a route. A request for a
URL enters at the floating addresses, or without those at up to 8 nodes of the proxy.

The first line is the result, and says whether it was seen or only computed. The others are
the steps: each hook and device that the packet passes, and the rule that decides there.
-o wide also shows rules that only accept, and the real packets of a path that works.
The exit status is 1 if the connection fails, or with --live if none comes.`,
		Example: `  shoal trace client web:80
  shoal trace web.1 10.0.1.7:53/udp
  shoal trace node2 node3:8080      # a published port
  shoal trace 203.0.113.9 https://shop.example.com/api
  shoal trace --connect client https://shop.example.com/api
  shoal trace --live 203.0.113.9 node3:8080`,
		Args: cli.Exactly(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if _, _, _, err := trace.Destination(args[1]); err != nil {
				return cli.UsageError(cmd, err)
			}
			switch {
			case live && connect:
				return cli.UsageError(cmd, errors.New("--live waits for a client's connection, and --connect makes one: use one of them"))
			case cmd.Flags().Changed("timeout") && (!live || wait <= 0):
				return cli.UsageError(cmd, errors.New("--timeout needs --live, and a time above 0"))
			}
			cl, err := trace.Read(ctx, c.API())
			if err != nil {
				return err
			}
			cl.Send = trace.SendFirst
			if connect {
				cl.Send = trace.SendConnection
			}
			var r *trace.Result
			if live {
				r, err = trace.Live(ctx, cl, args[0], args[1], wait, func() {
					fmt.Fprintf(c.Err, "waiting up to %s for a new connection from %s to %s\n", wait, args[0], args[1])
				})
			} else {
				r, err = trace.Run(ctx, cl, args[0], args[1])
			}
			if err != nil {
				return err
			}
			if asJSON || c.Output == "json" {
				err = c.JSON(r)
			} else {
				err = printTrace(c, r, live)
			}
			if err == nil && !r.Reaches {
				err = &cli.ExitError{Code: 1}
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "same as -o json")
	cmd.Flags().BoolVar(&connect, "connect", false, "open a whole connection, which the program sees; for a URL, a GET request")
	cmd.Flags().BoolVar(&live, "live", false, "send nothing, and follow the next real connection that matches")
	cmd.Flags().DurationVar(&wait, "timeout", time.Minute, "with --live: how long to wait for a connection")
	c.OutputFlag(cmd, "json", "wide")
	return cmd
}

// printTrace writes a result for people.
func printTrace(c *cli.Env, r *trace.Result, live bool) error {
	fmt.Fprintln(c.Out, r.Headline())
	if r.Hint != "" {
		fmt.Fprintln(c.Out, "  "+r.Hint)
	}
	paths, wide := r.Paths, c.Output == "wide"
	slices.SortStableFunc(paths, func(a, b trace.Path) int { return cmp.Compare(b2i(a.Reaches), b2i(b.Reaches)) })
	if len(paths) > 1 && !wide {
		paths = paths[:1]
	}
	for _, p := range paths {
		fmt.Fprintln(c.Out)
		if len(r.Paths) > 1 {
			fmt.Fprintln(c.Out, p.Verdict+":")
		}
		if err := printPath(c, p, wide); err != nil {
			return err
		}
		for _, packet := range p.Seen {
			if p.Reaches && !wide && !live {
				break
			}
			fmt.Fprintf(c.Out, "\n%s, as the nodes saw it:\n", packet.Name)
			if err := printPath(c, trace.Path{Steps: packet.Steps}, wide); err != nil {
				return err
			}
		}
	}
	if len(r.Unseen) > 0 {
		fmt.Fprintln(cli.Paragraphs(c.Out), "\nnote: "+strings.Join(printable.Lines(r.Unseen), "\nnote: "))
	}
	if n := len(r.Paths) - len(paths); n > 0 {
		fmt.Fprintf(c.Out, "\n-o wide shows the paths to the other replicas (%d), too.\n", n)
	}
	return nil
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// printPath writes the steps of a path. Only if wide, it writes rules that accept or mark.
func printPath(c *cli.Env, p trace.Path, wide bool) error {
	w := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	var last trace.Step
	for _, s := range p.Steps {
		if s.Kind == cause.StepMark && !wide {
			continue
		}
		text := s.Text
		if s.Rule != "" && (wide || s.Kind != cause.StepAccept) {
			text += "  [" + s.Rule + "]"
		}
		node, where := s.Node, s.Where
		if last.Node == node {
			if node = ""; last.Where == where {
				where = ""
			}
		}
		last = s
		fmt.Fprintln(w, strings.Join(printable.Lines([]string{node, where, s.At, text}), "\t"))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, d := range p.Doubts {
		fmt.Fprintln(c.Out, "this rule may drop it, which can't be told: "+d)
	}
	return nil
}
