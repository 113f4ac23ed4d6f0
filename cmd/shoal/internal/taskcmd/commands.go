package taskcmd

import (
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// Commands returns the commands for single tasks.
func Commands(c *cli.Env) []*cobra.Command {
	return []*cobra.Command{
		runCmd(c), execCmd(c), attachCmd(c), cpCmd(c), psCmd(c), topCmd(c), portCmd(c),
		startCmd(c), restartCmd(c), stopCmd(c), killCmd(c), waitCmd(c), renameCmd(c), rmCmd(c),
	}
}
