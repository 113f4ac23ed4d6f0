// Package forwardcmd implements 'shoal port-forward'.
package forwardcmd

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// New returns the command 'port-forward'.
func New(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "port-forward SERVICE|TASK [LOCAL:]PORT [[LOCAL:]PORT...]", Args: cli.AtLeast(2),
		Short: "Forward ports of this machine to a service or task",
		Long: `Port-forward listens on loopback until you press Ctrl+C, and carries each TCP connection to a
running replica. The service needs no published port. New connections follow updates and
dead replicas, and wait up to 30 seconds for one that accepts them. LOCAL 0 is any free port.`,
		Example: `  shoal port-forward shop_db 5432
  shoal port-forward shop_web.2 8080:80 0:9090`,
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			var ports []portPair
			for _, text := range args[1:] {
				p, err := parsePorts(text)
				if err != nil {
					return cli.UsageError(cmd, err)
				}
				ports = append(ports, p)
			}
			return cli.UntilStopped(cmd.Context(), run(cmd.Context(), c, args[0], ports))
		},
	}
}

type portPair struct{ local, remote uint16 }

func parsePorts(text string) (portPair, error) {
	local, remote, two := strings.Cut(strings.TrimSuffix(text, "/tcp"), ":")
	if !two {
		remote = local
	} else if local == "" {
		local = "0"
	}
	from, errFrom := strconv.ParseUint(local, 10, 16)
	to, errTo := strconv.ParseUint(remote, 10, 16)
	if errFrom != nil || errTo != nil || to == 0 {
		return portPair{}, fmt.Errorf("port %q: use PORT or LOCAL:PORT, with TCP ports up to 65535", text)
	}
	return portPair{uint16(from), uint16(to)}, nil
}

// run forwards until ctx ends, or until the user may no longer.
func run(ctx context.Context, c *cli.Env, ref string, ports []portPair) error {
	t, err := findTarget(ctx, c, ref)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, p := range ports {
		if err := t.check(ctx, p.remote); err != nil {
			return err
		}
		ln, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", p.local))
		if err != nil {
			return fmt.Errorf("%w: choose another local port, like 0:%d", err, p.remote)
		}
		wg.Go(func() { t.serve(ctx, ln, p.remote) })
		if ln6, err := net.Listen("tcp6", fmt.Sprint("[::1]:", ln.Addr().(*net.TCPAddr).Port)); err == nil {
			wg.Go(func() { t.serve(ctx, ln6, p.remote) })
		}
		fmt.Fprintf(c.Out, "Forwarding %s to %s:%d\n", ln.Addr(), ref, p.remote)
	}
	return t.follow(ctx)
}
