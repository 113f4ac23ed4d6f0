package watchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/flows"
	"github.com/shoalnet/shoal/internal/feature/trace"
)

func flowsCmd(c *cli.Env) *cobra.Command {
	var refused, tasks bool
	cmd := &cobra.Command{Use: "flows [OPTIONS] [SERVICE|TASK|NETWORK...]", Short: "Show which services connect to which", Args: cobra.ArbitraryArgs,
		Long: `Flows shows the connections on Shoal's networks: from which service, task or address, to
which service and port, and how many. REFUSED is the number of packets that the rules of
services and networks refused in the last hour (see --allow-from of 'svc create').

If connections have failed in the last five minutes, a second table says where and why.

Names limit the list to connections from, to or on one of them.`,
		Example: `  shoal flows
  shoal flows --refused
  shoal flows --tasks -o json db`,
		RunE: func(cmd *cobra.Command, args []string) error {
			rows, err := showFlows(cmd.Context(), c, tasks)
			if rows == nil {
				return err
			}
			rows = slices.DeleteFunc(rows, func(r flows.Row) bool {
				return refused && r.Refused == 0 ||
					len(args) > 0 && !slices.ContainsFunc(args, func(a string) bool { return slices.Contains(r.Names(), a) })
			})
			if c.Output == "json" {
				return errors.Join(c.JSON(rows), err)
			}
			if len(rows) > maxFlows {
				fmt.Fprintf(c.Err, "note: these are the %d busiest of %d flows: name a service, or use -o json\n", maxFlows, len(rows))
				rows = busiest(rows)
			}
			table := [][]string{{"NETWORK", "SOURCE", "DESTINATION", "PORT", "CONNECTIONS", "REFUSED"}}
			failed := [][]string{{"NETWORK", "SOURCE", "DESTINATION", "PORT", "FAILED", "LAST FAILURE"}}
			for _, r := range rows {
				port := r.Protocol
				if r.Port != 0 {
					port = fmt.Sprintf("%d/%s", r.Port, r.Protocol)
				}
				if r.Failed > 0 && !refused {
					count := strconv.FormatUint(r.Failed, 10)
					if r.Failing {
						count += " (all)"
					}
					failed = append(failed, []string{r.Network, r.Source, r.Destination, port, count, r.Failure})
				}
				if r.Failed > 0 && r.Connections+r.Refused == 0 {
					continue
				}
				table = append(table, []string{r.Network, r.Source, r.Destination, port, strconv.FormatUint(r.Connections, 10), strconv.FormatUint(r.Refused, 10)})
			}
			c.Table(table)
			if len(failed) > 1 {
				fmt.Fprintln(c.Out)
				c.Table(failed)
			}
			return err
		}}
	cmd.Flags().BoolVar(&refused, "refused", false, "show only what was refused")
	cmd.Flags().BoolVar(&tasks, "tasks", false, "show each replica instead of services")
	c.OutputFlag(cmd, "json")
	return cmd
}

// showFlows asks the ready nodes. With an error that names nodes, what the others told is returned,
// too; it is nil if nothing is known.
func showFlows(ctx context.Context, c *cli.Env, byTask bool) ([]flows.Row, error) {
	cl, err := trace.Read(ctx, c.API())
	if err != nil {
		return nil, err
	}
	ids := map[string]string{}
	for _, n := range cl.Nodes {
		ids[n.Name] = n.Id
	}
	told, failed := map[string][]*shoalv1.Flow{}, map[string][]*shoalv1.SeenWay{}
	var errs []error
	err = cli.AskReady(ctx, c, &shoalv1.FlowsRequest{}, c.Node().Flows, func(node string, resp *shoalv1.FlowsResponse, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("node %s: %s", node, client.Message(err)))
			return
		}
		if resp.Cut {
			errs = append(errs, fmt.Errorf("node %s has more connections than it can list: some are missing", node))
		}
		told[ids[node]], failed[ids[node]] = resp.Flows, resp.GetFailed()
	})
	if err != nil {
		return nil, err
	}
	names := flows.Cluster{Tasks: cl.Tasks, Services: cl.Services, Networks: cl.Networks, ByTask: byTask}
	return flows.WithFailed(names, flows.Sum(names, told), failed), errors.Join(errs...)
}

// maxFlows bounds the rows of a table, because a scan of ports makes thousands.
const maxFlows = 500

// busiest returns the maxFlows rows with the most packets and connections, in their order.
func busiest(rows []flows.Row) []flows.Row {
	count := func(r flows.Row) uint64 { return r.Connections + r.Refused + r.Failed }
	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(count(rows[b]), count(rows[a])) })
	var out []flows.Row
	for _, i := range slices.Sorted(slices.Values(order[:maxFlows])) {
		out = append(out, rows[i])
	}
	return out
}
