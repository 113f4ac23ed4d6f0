//go:build !linux

package main

import (
	"fmt"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

func runHelper() {}

// addNodeCommands adds hidden commands that say where the real ones are.
func addNodeCommands(_ *cli.Env, root, net *cobra.Command) {
	for name, parent := range map[string]*cobra.Command{"agent": root, "lab": root, "conflist": net} {
		parent.AddCommand(&cobra.Command{
			Use: name, Hidden: true, DisableFlagParsing: true,
			RunE: func(cmd *cobra.Command, _ []string) error {
				return fmt.Errorf("'%s' needs Linux: run it on a node", cmd.CommandPath())
			},
		})
	}
}

// ownAddr can't know the addresses of the node, which is another machine.
func ownAddr(netip.Addr) bool { return true }
