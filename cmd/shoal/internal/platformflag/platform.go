// Package platformflag implements Docker's flag --platform.
package platformflag

import (
	"cmp"
	"context"
	"fmt"

	"github.com/containerd/platforms"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// Flag holds the value of --platform. A node runs only the images of its own platform, so the flag is a check: a
// script that gives it gets that platform, or an error.
type Flag struct{ name string }

// Add declares the flag.
func (p *Flag) Add(f *pflag.FlagSet) {
	f.StringVar(&p.name, "platform", "", "fail unless the node has this platform, like linux/amd64")
}

// Parse checks the value, and brings it into its normal form.
func (p *Flag) Parse(cmd *cobra.Command) error {
	if p.name == "" {
		return nil
	}
	want, err := platforms.Parse(p.name)
	if err != nil {
		return cli.UsageError(cmd, fmt.Errorf("invalid --platform %q: want OS/ARCHITECTURE, like linux/amd64", p.name))
	}
	p.name = platforms.Format(platforms.Normalize(want))
	return nil
}

// is tells whether a node, by what it says that it runs, has the platform.
func (p *Flag) is(n *shoalv1.NodeInfo) bool {
	have, err := platforms.Parse(n.GetPlatform())
	return err == nil && platforms.Format(platforms.Normalize(have)) == p.name
}

// Check rejects a node of another platform, and names a node that has it. node is a name or an ID.
func (p *Flag) Check(ctx context.Context, c *cli.Env, node string) error {
	if p.name == "" {
		return nil
	}
	if node == "" {
		var err error
		if node, err = c.Self(ctx); err != nil {
			return err
		}
	}
	ns, _, err := c.Nodes(ctx, node)
	if err != nil || len(ns) != 1 || p.is(ns[0]) {
		return err
	}
	instead := "no node has that"
	if all, _, err := c.Nodes(ctx); err == nil {
		for _, n := range all {
			if p.is(n) {
				instead = "use --node " + n.Name
				break
			}
		}
	}
	return fmt.Errorf("--platform %s: node %s is %s, and can't run other platforms: %s", p.name, ns[0].Name, cmp.Or(ns[0].Platform, "of an unknown platform"), instead)
}
