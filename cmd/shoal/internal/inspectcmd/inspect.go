// Package inspectcmd implements 'shoal inspect', which finds an object of any kind.
package inspectcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/addresscmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/secretcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// New returns the command 'inspect'.
func New(c *cli.Env) *cobra.Command {
	var kind string
	cmd := &cobra.Command{Use: "inspect NAME|ID [NAME|ID...]", Short: "Display detailed information on any object", Args: cli.AtLeast(1),
		Long: `Inspect finds an object by its ID, its name or the beginning of its ID. If several types of
objects match, the order is task, service, network, node, secret, config, address; --type
selects one. Templates can use the fields of the JSON output, or Docker's.`,
		Example: "  shoal inspect c1\n  shoal inspect --type network app\n  shoal inspect -f '{{.State.Status}}' c1",
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			kinds, find := finders(c)
			if kind == "container" { // Docker's word
				kind = "task"
			}
			if kind != "" {
				if !slices.Contains(kinds, kind) {
					return cli.UsageError(cmd, fmt.Errorf("type %q: use %v; of images and volumes see 'shoal image inspect' and 'shoal volume inspect'", kind, kinds))
				}
				kinds = []string{kind}
			}
			var all []found
			for _, ref := range args {
				var best found
				var absent, unclear error
				how := client.NoMatch
				for _, k := range kinds {
					f, err := find[k](ctx, cmd, ref)
					switch {
					case err == nil:
						if m := client.MatchRef(ref, f.id, f.name); m > how {
							best, how = f, m
						}
					case connect.CodeOf(err) == connect.CodeNotFound || errors.Is(err, client.ErrNotFound):
						absent = err
					case unclear == nil:
						unclear = err
					}
				}
				switch {
				case unclear != nil && how < client.MatchName:
					return unclear
				case how > client.NoMatch:
					all = append(all, best)
				case len(kinds) > 1:
					return fmt.Errorf("no such object: %s: there is no task, service, network, node, secret, config or address of that name or ID", ref)
				default:
					return absent
				}
			}
			js := convert.Each(all, func(f found) any { return f.json })
			return output.Inspected(c, cmd, js, func(i int) (docker.Object, error) {
				if all[i].docker == nil {
					return docker.Object{}, nil
				}
				return all[i].docker()
			})
		}}
	output.InspectFlags(c, cmd)
	cmd.Flags().StringVar(&kind, "type", "", "only inspect objects of this type: task, service, network, node, secret, config or address")
	_ = cmd.RegisterFlagCompletionFunc("type", cobra.FixedCompletions([]string{"task", "service", "network", "node", "secret", "config", "address"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// found is what inspect shows of one thing.
type found struct {
	id, name string
	json     any
	docker   func() (docker.Object, error)
}

// finders look for a thing of a kind, in the order in which inspect asks.
func finders(c *cli.Env) (kinds []string, find map[string]func(ctx context.Context, cmd *cobra.Command, ref string) (found, error)) {
	kinds = []string{"task", "service", "network", "node", "secret", "config", "address"}
	blob := func(k spec.BlobKind) func(context.Context, *cobra.Command, string) (found, error) {
		return func(_ context.Context, cmd *cobra.Command, ref string) (found, error) {
			bs, err := secretcmd.Find(c, cmd, k, ref)
			if err != nil {
				return found{}, err
			}
			j, err := secretcmd.ToJSON(bs[0])
			return found{id: bs[0].Id, name: bs[0].Name, json: j}, err
		}
	}
	find = map[string]func(ctx context.Context, cmd *cobra.Command, ref string) (found, error){
		"task": func(ctx context.Context, _ *cobra.Command, ref string) (found, error) {
			t, err := c.Task(ctx, ref)
			if err != nil {
				return found{}, err
			}
			_, nodes, err := c.Nodes(ctx)
			if err != nil {
				return found{}, err
			}
			_, nets, err := c.Networks(ctx)
			if err != nil {
				return found{}, err
			}
			j, err := view.ToTaskJSON(t, nodes, nets)
			return found{t.Id, t.Name, j, func() (docker.Object, error) { return docker.TaskView(t, nodes, nets) }}, err
		},
		"service": func(ctx context.Context, _ *cobra.Command, ref string) (found, error) {
			svcs, err := c.Services(ctx, ref)
			if err != nil {
				return found{}, err
			}
			all, nets, err := c.Networks(ctx)
			if err != nil {
				return found{}, err
			}
			j, err := view.ToServiceJSON(svcs[0], nets)
			return found{svcs[0].Id, svcs[0].GetSpec().GetName(), j, func() (docker.Object, error) { return docker.ServiceView(svcs[0], all) }}, err
		},
		"network": func(ctx context.Context, _ *cobra.Command, ref string) (found, error) {
			nets, _, err := c.Networks(ctx, ref)
			if err != nil {
				return found{}, err
			}
			j, err := view.ToNetworkJSON(nets[0])
			return found{nets[0].Id, nets[0].Name, j, func() (docker.Object, error) {
				tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
				if err != nil {
					return nil, err
				}
				return docker.NetworkView(nets[0], tasks)
			}}, err
		},
		"node": func(ctx context.Context, _ *cobra.Command, ref string) (found, error) {
			nodes, _, err := c.Nodes(ctx, ref)
			if err != nil {
				return found{}, err
			}
			j, err := view.ToNodeJSON(nodes[0])
			return found{nodes[0].Id, nodes[0].Name, j, func() (docker.Object, error) { return docker.NodeView(nodes[0]) }}, err
		},
		"address": func(ctx context.Context, _ *cobra.Command, ref string) (found, error) {
			as, err := c.API().Addresses(ctx, ref)
			if err != nil {
				return found{}, err
			}
			j, err := addresscmd.ToJSON(as[0])
			return found{id: j.ID, name: j.Name, json: j}, err
		},
		"secret": blob(spec.KindSecret),
		"config": blob(spec.KindConfig),
	}
	return kinds, find
}
