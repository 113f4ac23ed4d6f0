package taskcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

func portCmd(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "port SERVICE|TASK [TARGET[/PROTOCOL]]", Short: "Show published ports", Args: func(cmd *cobra.Command, args []string) error {
		if len(args) > 2 {
			return cli.Exactly(2)(cmd, args)
		}
		return cli.AtLeast(1)(cmd, args)
	},
		Example:           "  shoal port web\n  shoal port web 80/tcp",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			ports, err := publishedOf(ctx, c, args[0])
			if err != nil {
				return err
			}
			if len(args) > 1 {
				want, proto, ok := strings.Cut(args[1], "/")
				n, err := strconv.ParseUint(want, 10, 16)
				if err != nil {
					return cli.UsageError(cmd, fmt.Errorf("%q is not a port", args[1]))
				}
				ports = slices.DeleteFunc(ports, func(p spec.Port) bool { return p.Target != uint16(n) || ok && p.Protocol != strings.ToLower(proto) })
				if len(ports) == 0 {
					return fmt.Errorf("%s publishes no port for %s", args[0], args[1])
				}
			}
			slices.SortFunc(ports, func(a, b spec.Port) int { return cmp.Or(cmp.Compare(a.Target, b.Target), spec.ComparePorts(a, b)) })
			if c.Output == "json" {
				if ports == nil {
					ports = []spec.Port{}
				}
				return c.JSON(ports)
			}
			for _, p := range ports {
				host := "0.0.0.0"
				if p.Addr.IsValid() {
					host = p.Addr.String()
				}
				if len(args) > 1 {
					fmt.Fprintf(c.Out, "%s:%d\n", host, p.Published)
					continue
				}
				mode := ""
				if p.Mode != spec.PortIngress {
					mode = " (" + p.Mode + ")"
				}
				fmt.Fprintf(c.Out, "%d/%s -> %s:%d%s\n", p.Target, p.Protocol, host, p.Published, mode)
			}
			return nil
		}}
	c.OutputFlag(cmd, "json")
	return cmd
}

func publishedOf(ctx context.Context, c *cli.Env, ref string) ([]spec.Port, error) {
	v, t, err := c.API().ServiceOrTask(ctx, ref)
	if err != nil {
		return nil, err
	}
	if v != nil {
		return api.ToPorts(v.Ports)
	}
	ports, err := api.ToPorts(t.Ports)
	if err != nil || t.Service == "" {
		return ports, err
	}
	svcs, err := c.Services(ctx, t.Service)
	if err != nil {
		return nil, err
	}
	return api.ToPorts(svcs[0].Ports)
}
