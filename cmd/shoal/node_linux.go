package main

import (
	"cmp"
	"net/netip"
	"os"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/agent"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/linux/agentcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/linux/cnicmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/linux/labcmd"
	_ "github.com/shoalnet/shoal/cmd/shoal/internal/linux/taskhelper" // runs shims before main
	"github.com/shoalnet/shoal/internal/feature/cni"
	mesh "github.com/shoalnet/shoal/internal/feature/mesh/process"
	names "github.com/shoalnet/shoal/internal/feature/names/process"
	proxy "github.com/shoalnet/shoal/internal/feature/routes/process"
	"github.com/shoalnet/shoal/internal/plane/wireguard"
	"github.com/shoalnet/shoal/internal/runtime/attached"
	"github.com/shoalnet/shoal/internal/runtime/container"
)

// runHelper ends the process if it was started as a helper of the agent, or as a CNI plugin.
func runHelper() {
	// The helpers of a task are this binary, too: they never come back here.
	if handled, code := container.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := attached.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := proxy.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := names.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := mesh.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := wireguard.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	socket := cmp.Or(os.Getenv("SHOAL_SOCKET"), cli.DefaultSocket)
	if handled, code := cni.Dispatch(os.Args, versionString(), socket); handled {
		os.Exit(code)
	}
}

// addNodeCommands adds the commands that need Linux.
func addNodeCommands(c *cli.Env, root, net *cobra.Command) {
	net.AddCommand(cnicmd.New(c))
	root.AddCommand(agentcmd.New(c), labcmd.New(c))
}

func ownAddr(a netip.Addr) bool { return agent.OwnAddr(a) }
