// Shoal is the one binary: the command line, the node's agent (shoal agent), and the helpers that the agent starts for
// its tasks.
//
// This package assembles the tree of commands from the packages below cmd/shoal/internal, and is the only one that
// exits the process. Only the packages below cmd/shoal/internal/linux need Linux; the others talk to an agent.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

func main() {
	runHelper()
	ctx, cancel := signal.NotifyContext(rpc.WithEffects(context.Background()), os.Interrupt, syscall.SIGTERM)
	root := commandTree(os.Stdin, os.Stdout, os.Stderr)
	stop := exitAfterSignal(ctx, cancel, root, os.Args[1:])
	code := cli.Execute(ctx, root, os.Args[1:])
	stop()
	cancel()
	os.Exit(code)
}
