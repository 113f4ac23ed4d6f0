// Shoal is the one binary: the command line, the node's agent (shoal agent), and the helpers that the agent starts for
// its tasks.
//
// This package assembles the tree of commands from the packages below cmd/shoal/internal, and is the only one that
// exits the process. Only the packages below cmd/shoal/internal/linux need Linux; the others talk to an agent.
package main

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cni"
	proxy "github.com/shoalnet/shoal/internal/proxy/process"
	"github.com/shoalnet/shoal/runtime/attached"
	"github.com/shoalnet/shoal/runtime/container"
	"github.com/shoalnet/shoal/runtime/process"
)

func main() {
	// The helpers of a task are this binary, too: they never come back here.
	if handled, code := process.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := container.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := attached.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := proxy.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	socket := cmp.Or(os.Getenv("SHOAL_SOCKET"), cli.DefaultSocket)
	if handled, code := cni.Dispatch(os.Args, versionString(), socket); handled {
		os.Exit(code)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	root := commandTree(os.Stdin, os.Stdout, os.Stderr)
	stop := exitAfterSignal(ctx, cancel, root, os.Args[1:])
	code := cli.Execute(ctx, root, os.Args[1:])
	stop()
	cancel()
	os.Exit(code)
}
