package main

import (
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/addresscmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/clustercmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/contextcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/forwardcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/imagecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/inspectcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logscmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/mancmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/networkcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/nodecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/notifycmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/routecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/secretcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/servicecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/snapshotcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/stackcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/taskcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/uicmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/upgradecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/usercmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/volumecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/watchcmd"
)

// rootCmd returns the tree of all commands.
func rootCmd(c *cli.Env) *cobra.Command {
	root := &cobra.Command{
		Use:   "shoal",
		Short: "Run services across Linux machines, with overlay networks, virtual IPs and DNS",
		Long: `Shoal runs services across Linux machines, with overlay networks, load-balanced virtual
IPs and built-in DNS. Its commands follow Docker Swarm.`,
		Example: `  shoal init --advertise-addr 192.0.2.1      # on the first machine
  shoal join --token SHOAL-1-… 192.0.2.1     # on the others: the command that init printed
  shoal stack deploy -c shop.yml shop        # the services of a Compose file
  shoal svc create --name web --replicas 3 --publish 8080:80 nginx`,
		Version:       versionString(),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cli.UnknownSubcommand,

		SuggestionsMinimumDistance: 2,
		// Without it cobra shows the help and succeeds, whatever is asked for.
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.GlobalFlags(root)
	root.PersistentPreRun = c.Begin
	root.SetFlagErrorFunc(cli.FlagError)
	net := networkcmd.New(c)
	addNodeCommands(c, root, net)
	root.AddCommand(snapshotcmd.New(c), forwardcmd.New(c), upgradecmd.New(c))
	root.AddCommand(net, nodecmd.New(c), servicecmd.New(c), volumecmd.New(c), volumecmd.Backup(c))
	root.AddCommand(addresscmd.New(c), routecmd.New(c), notifycmd.New(c))
	root.AddCommand(inspectcmd.New(c), logscmd.New(c), uicmd.New(c), mancmd.New(c))
	root.AddCommand(slices.Concat(
		clustercmd.Commands(c, ownAddr), taskcmd.Commands(c), imagecmd.Commands(c),
		secretcmd.Commands(c), stackcmd.Commands(c), watchcmd.Commands(c),
		contextcmd.Commands(c), usercmd.Commands(c),
	)...)
	finish(root)
	group(root)
	return root
}

// commandTree returns the root of all commands, with their input and output.
func commandTree(in io.Reader, out, errOut io.Writer) *cobra.Command {
	c := &cli.Env{In: in, Out: cli.ForPeople(out), Err: cli.ForPeople(errOut), Version: versionString()}
	root := rootCmd(c)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(c.Err)
	return root
}
