package clustercmd

import (
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// Commands returns the commands for the cluster. ownAddr reports whether this machine has an address.
func Commands(c *cli.Env, ownAddr func(netip.Addr) bool) []*cobra.Command {
	return []*cobra.Command{
		initCmd(c, ownAddr), joinCmd(c), leaveCmd(c), infoCmd(c), versionCmd(c), doctorCmd(c),
		tokenCmd(c), caCmd(c), unlockCmd(c), unlockKeyCmd(c), clusterCmd(c),
	}
}
