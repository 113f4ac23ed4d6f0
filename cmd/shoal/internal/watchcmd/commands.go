package watchcmd

import (
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// Commands returns events, stats, trace and flows.
func Commands(c *cli.Env) []*cobra.Command {
	return []*cobra.Command{eventsCmd(c), statsCmd(c), traceCmd(c), flowsCmd(c)}
}
