package addresscmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/keyvalue"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// settings are the flags that create and update share.
type settings struct {
	announce, device    string
	constraints, labels []string
	failover, timeout   time.Duration
	detach              bool
}

// declare adds the flags. Those of lists get a suffix.
func (s *settings) declare(cmd *cobra.Command, announce, suffix string) {
	f := cmd.Flags()
	f.StringVar(&s.announce, "announce", announce, "how the network learns where the address is: arp (one node answers "+
		"ARP and NDP), route (a routing daemon on each node) or command (a program of the new holder)")
	f.StringVar(&s.device, "interface", "", "device of the nodes that leads to the clients (default: the one whose "+
		"subnet has the address)")
	f.DurationVar(&s.failover, "failover-after", 0, "how long the holder may be silent until another node takes the "+
		"address, up to 10s; for machines that pause (default: about 0.5s)")
	f.DurationVar(&s.timeout, "command-timeout", 0, "how long the program of --announce command may take to move the address, "+
		"up to 30m (default 20s)")
	f.StringArrayVar(&s.constraints, "constraint"+suffix, nil, "let only such nodes hold it, like "+
		"node.labels.edge==yes (repeatable)")
	f.StringArrayVar(&s.labels, "label"+suffix, nil, "set a label, KEY=VALUE (repeatable)")
	f.BoolVarP(&s.detach, "detach", "d", false, "don't wait until a node holds the address")
	ways := []string{spec.AnnounceARP, spec.AnnounceRoute, spec.AnnounceCommand}
	_ = cmd.RegisterFlagCompletionFunc("announce", cobra.FixedCompletions(ways, cobra.ShellCompDirectiveNoFileComp))
}

// apply gives an address the flags that were set, and checks the result.
func (s *settings) apply(cmd *cobra.Command, a *shoalv1.Address) error {
	if cmd.Flags().Changed("announce") {
		a.Announce = strings.ToLower(s.announce)
	}
	if cmd.Flags().Changed("interface") {
		a.Interface = s.device
	}
	if cmd.Flags().Changed("failover-after") {
		a.FailoverAfterMs = s.failover.Milliseconds()
	}
	if cmd.Flags().Changed("command-timeout") {
		a.CommandTimeoutMs = s.timeout.Milliseconds()
	} else if a.GetAnnounce() != spec.AnnounceCommand {
		a.CommandTimeoutMs = 0
	}
	labels, err := keyvalue.Labels(s.labels)
	if err != nil {
		return cli.UsageError(cmd, err)
	}
	a.Labels, a.Constraints = client.Merged(a.GetLabels(), labels), client.With(a.GetConstraints(), s.constraints)
	parsed, err := api.ToAddress(a)
	if err == nil {
		err = parsed.Validate()
	}
	if err != nil {
		return cli.UsageError(cmd, err)
	}
	return nil
}

func create(c *cli.Env) *cobra.Command {
	var s settings
	cmd := &cobra.Command{
		Use: "create NAME IP [IP]", Short: "Create a floating address", Args: cli.AtLeast(2),
		Long: `Create adds an address that a healthy node always answers at, with all ports that are
published on all addresses. Give an IPv4 address, an IPv6 address, or one of each, which then
move together. The command returns when a node holds it.`,
		Example: `  shoal address create public 192.0.2.100
  shoal address create --constraint node.labels.edge==yes public 192.0.2.100 2001:db8::100
  shoal address create --announce route anycast 198.51.100.1`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a := &shoalv1.Address{Name: args[0], Announce: spec.AnnounceARP}
			for _, text := range args[1:] {
				ip, err := spec.ParseAddr(text)
				if err != nil {
					return cli.UsageError(cmd, fmt.Errorf("%q is not an IP address: give one without a prefix length, "+
						"like 192.0.2.100", text))
				}
				a.Addrs = append(a.Addrs, ip.String())
			}
			if err := s.apply(cmd, a); err != nil {
				return err
			}
			made, err := c.API().CreateAddress(cmd.Context(), a)
			if err != nil {
				return err
			}
			fmt.Fprintln(c.Out, made.GetId())
			if s.detach {
				return nil
			}
			if _, err := c.API().AwaitAddress(cmd.Context(), made.GetId(), ""); err != nil {
				return cli.Pending("%w\nThe address was created, and a node takes it as soon as one can. "+
					"%s removes it", errors.New(client.Message(err)), advice.RemoveAddress.For(made.GetName()))
			}
			return nil
		},
	}
	s.declare(cmd, spec.AnnounceARP, "")
	return cmd
}

func update(c *cli.Env) *cobra.Command {
	var s settings
	var oldConstraints, oldLabels []string
	cmd := &cobra.Command{
		Use: "update ADDRESS", Short: "Change the settings of a floating address", Args: cli.Exactly(1),
		Example:           "  shoal address update --constraint-add node.role==worker public",
		ValidArgsFunction: names(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.API().UpdateAddress(cmd.Context(), args[0], func(a *shoalv1.Address) error {
				c.Found("address", args[0], a.GetId(), a.GetName())
				a.Constraints = client.Without(a.GetConstraints(), oldConstraints)
				for _, key := range oldLabels {
					delete(a.GetLabels(), key)
				}
				return s.apply(cmd, a)
			})
			if err == nil && !s.detach {
				err = awaitHolder(cmd.Context(), c, id, "")
			}
			if err == nil {
				converge.WarnOfDoors(cmd.Context(), c)
				fmt.Fprintln(c.Out, args[0])
			}
			return err
		},
	}
	s.declare(cmd, "", "-add")
	cmd.Flags().StringArrayVar(&oldConstraints, "constraint-rm", nil, "remove a constraint (repeatable)")
	cmd.Flags().StringArrayVar(&oldLabels, "label-rm", nil, "remove a label by its key (repeatable)")
	return cmd
}

func move(c *cli.Env) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use: "move ADDRESS [NODE]", Short: "Move a floating address to another node", Args: cli.AtLeast(1),
		Long: `Move hands an address over to a node, or to any other node that can hold it. No new
connection is lost. The command prints the new holder.`,
		Example: "  shoal address move public node2\n  shoal address move public",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return names(c)(cmd, args, begun)
			}
			return c.Complete(c.NodeNames)(cmd, nil, begun)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 2 {
				return cli.UsageError(cmd, errors.New("give one address, and at most one node"))
			}
			ctx := cmd.Context()
			found, err := c.Addresses(ctx, args[0])
			if err != nil {
				return err
			}
			a, to := found[0], args[1:]
			if len(to) == 0 {
				if to = a.GetStatus().GetStandbys(); len(to) == 0 {
					return fmt.Errorf("address %s: no other node can take it: %s", a.GetName(), whyNoStandby(a))
				}
			}
			nodes, _, err := c.Nodes(ctx, to[0])
			if err != nil {
				return err
			}
			name := nodes[0].GetName()
			if why := client.Obstacle(a, name); why != "" {
				return fmt.Errorf("address %s can't move to node %s: %s", a.GetName(), name, why)
			}
			req := &shoalv1.MoveAddressRequest{Ref: a.GetId(), Node: nodes[0].GetId()}
			if _, err = c.Control().MoveAddress(ctx, req); err == nil && !detach {
				err = awaitHolder(ctx, c, a.GetId(), name)
			}
			if err == nil {
				fmt.Fprintln(c.Out, name)
			}
			return err
		},
	}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "don't wait until the node holds the address")
	return cmd
}

// awaitHolder waits until the nodes follow a change of an address that the managers have stored.
func awaitHolder(ctx context.Context, c *cli.Env, id, node string) error {
	if _, err := c.API().AwaitAddress(ctx, id, node); err != nil {
		return cli.PendingError{Err: err}
	}
	return nil
}

func whyNoStandby(a *shoalv1.Address) string {
	if len(a.GetStatus().GetObstacles()) == 0 {
		return "every node has it"
	}
	return client.Obstacles(a)
}
