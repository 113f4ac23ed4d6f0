// Package labcmd implements 'shoal lab'.
package labcmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/cmd/shoal/internal/linux/agentcmd"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/lab"
)

// New returns the command 'lab'.
func New(c *cli.Env) *cobra.Command {
	var name string
	cmd := cli.Group("lab", "Run several nodes on this machine, to try Shoal", nil,
		labUp(c, &name), labLs(c, &name), labExec(c, &name), labNode(c, &name, "kill NODE", "Kill a node's agent and tasks, and cut its network link"),
		labPowerCut(&name), labNode(c, &name, "start NODE", "Start a node again, after kill or power-cut"),
		labPartition(c, &name), labHeal(c, &name), labSite(c, &name), labDelayLine(), labLoad(c, &name), labDown(c, &name))
	cmd.Example = `  shoal lab up --nodes 3
  shoal lab exec node2 -- shoal node ls
  shoal lab kill node3
  shoal lab partition node1,node2 node3
  shoal lab heal
  shoal lab down`
	cmd.PersistentFlags().StringVar(&name, "name", "", "name of the lab, if the machine has several (default \"lab\")")
	return cmd
}

func labUp(c *cli.Env, name *string) *cobra.Command {
	o := lab.Options{}
	var quiet, noContainers, encrypt bool
	var sites []string
	cmd := &cobra.Command{Use: "up", Short: "Create a lab", Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.Nodes == 0 || o.MTU == 0 || cmd.Flags().Changed("managers") && o.Managers == 0 {
				return cli.UsageError(cmd, errors.New("--nodes, --managers and --mtu can't be 0")) // which is the default in Options
			}
			o.Sites = make([]lab.Site, len(sites))
			for i, settings := range sites {
				if err := setSite(&o.Sites[i], settings); err != nil {
					return cli.UsageError(cmd, err)
				}
			}
			if o.Mesh && !encrypt {
				return cli.UsageError(cmd, errors.New("the mesh always encrypts: omit --mesh or --encrypt=false"))
			}
			o.Name, o.Containers, o.Unencrypted = *name, !noContainers, !encrypt
			if !quiet {
				o.Progress = c.Err
			}
			l, err := lab.Up(cmd.Context(), o)
			if err != nil {
				return err
			}
			if !quiet {
				flag := ""
				if *name != "" {
					flag = " --name " + *name
				}
				fmt.Fprintf(cli.Paragraphs(c.Out), "%d nodes are up. Try:\n\n    %s lab exec%s node1 -- shoal node ls\n", len(l.Nodes()), program(), flag)
				if !o.NoInit {
					fmt.Fprintf(c.Out, "    %s    # the web UI, for this machine's browser\n", pageCommand(l.Nodes()[0]))
				}
				fmt.Fprintf(c.Out, "    %s lab down%s\n", program(), flag)
			}
			return nil
		}}
	f := cmd.Flags()
	f.IntVar(&o.Nodes, "nodes", 3, "number of nodes")
	f.IntVar(&o.Managers, "managers", 0, "number of managers (default 3, or 1 with fewer nodes)")
	f.StringVar(&o.DataPath, "data-path", "", "load balancer for virtual IPs: ipvs, nft (nftables) or auto")
	f.StringVar(&o.LogLevel, "log-level", "", "log level of the agents")
	f.StringArrayVar(&o.AgentArgs, "agent-arg", nil, "additional argument for every agent, like --agent-arg=--gossip-port=7947 (repeatable)")
	f.IntVar(&o.MTU, "mtu", 1500, "MTU of the network between the nodes, in bytes")
	f.StringVar(&o.IP, "ip", lab.IPv4, "IP version of the network between the nodes: ipv4, ipv6 or dual")
	f.StringVar(&o.Cards, "cards", lab.CardsVeth, "the nodes' network cards: veth; cloud to offload no tunnels; virtio to offload nothing, and check checksums")
	f.BoolVar(&o.Public, "public", false, "give the network between the nodes public addresses, from 203.0.113.0/24 and 2001:db8:113::/64")
	f.BoolVar(&encrypt, "encrypt", true, "encrypt all overlay networks between the nodes")
	f.BoolVar(&o.Mesh, "mesh", false, "create the cluster with the mesh, so that nodes behind a NAT can join")
	f.StringArrayVar(&sites, "site", nil, "put nodes behind a router, like name=home,nodes=2+3; further keys: nat=keep|plain|random|open, range=CIDR, mtu=1492, udp=off, icmp=off, delay=50ms (each way), jitter=10ms, loss=1% (repeatable)")
	f.BoolVar(&noContainers, "no-containers", false, "don't start containerd; nodes then run only installed programs, not images")
	f.BoolVar(&o.NoInit, "no-init", false, "start the agents, but don't create a cluster")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress output")
	_ = cmd.RegisterFlagCompletionFunc("ip", cobra.FixedCompletions([]string{lab.IPv4, lab.IPv6, lab.Dual}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("cards", cobra.FixedCompletions([]string{lab.CardsVeth, lab.CardsCloud, lab.CardsVirtio},
		cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("data-path", cobra.FixedCompletions(agentcmd.DataPaths, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions([]string{"debug", "info", "warn", "error"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// pageCommand returns the command that serves a lab node's page outside of the node's namespace.
func pageCommand(n lab.Node) string {
	return program() + " --socket " + shellcmd.Quote(n.Socket) + " ui"
}

// program is how this binary was called, for commands to copy.
func program() string {
	if strings.Contains(os.Args[0], "/") {
		return os.Args[0]
	}
	return filepath.Base(os.Args[0])
}

func labLs(c *cli.Env, name *string) *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List a lab's nodes", Args: cli.Exactly(0),
		RunE: func(*cobra.Command, []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			if c.Output == "json" {
				return c.JSON(l.Nodes())
			}
			rows := [][]string{{"NODE", "ADDRESS", "NAMESPACE", "AGENT", "DIRECTORY"}}
			for _, n := range l.Nodes() {
				agent := "down"
				if n.Running() {
					agent = fmt.Sprintf("pid %d", n.PID)
				}
				rows = append(rows, []string{n.Name, n.Addr.String(), n.Netns, agent, n.Dir})
			}
			c.Table(rows)
			if len(l.Sites) > 0 {
				fmt.Fprintln(c.Out)
				c.Table(siteRows(l))
			}
			return nil
		}}
	c.OutputFlag(cmd, "json")
	return cmd
}

func labExec(c *cli.Env, name *string) *cobra.Command {
	cmd := &cobra.Command{Use: "exec NODE -- COMMAND [ARG...]", Short: "Run a command on a node", Args: cobra.ArbitraryArgs, ValidArgsFunction: labNodes(name),
		Long: `Exec runs a command in a node's network namespace. The command shoal is on its PATH, and
uses that node's agent. Standard input, output and the exit status are passed through.`,
		Example: "  shoal lab exec node2 -- shoal node ls\n  shoal lab exec node1 -- ip addr",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "--" {
				args = append(args[:1:1], args[2:]...)
			}
			if len(args) < 2 {
				return cli.UsageError(cmd, fmt.Errorf("lab exec takes a node and a command, like: shoal lab exec node1 -- shoal node ls"))
			}
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			for _, n := range l.Nodes() {
				if n.Name == args[0] && len(args) > 2 && filepath.Base(args[1]) == "shoal" && args[2] == "ui" {
					fmt.Fprintf(c.Err, "shoal: only programs on %s can open this link; for this machine's browser, run '%s'\n", n.Name, pageCommand(n))
				}
			}
			code, err := l.Exec(cmd.Context(), args[0], args[1:], c.In, cli.Raw(c.Out), cli.Raw(c.Err))
			if err != nil {
				return &cli.ExitError{Code: code, Err: err}
			}
			if code != 0 {
				return &cli.ExitError{Code: code}
			}
			return nil
		}}
	cmd.Flags().SetInterspersed(false)
	return cmd
}

func labNode(c *cli.Env, name *string, use, short string) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Args: cli.Exactly(1), ValidArgsFunction: labNodes(name),
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			if strings.HasPrefix(use, "kill") {
				return l.Kill(cmd.Context(), args[0])
			}
			return l.Start(cmd.Context(), args[0])
		}}
}

func labPowerCut(name *string) *cobra.Command {
	return &cobra.Command{Use: "power-cut [NODE...]", Short: "Cut the power of some nodes, or of all", Args: cobra.ArbitraryArgs,
		ValidArgsFunction: labNodes(name),
		Long: `Power-cut ends all processes of the nodes, and removes their namespaces, mounts and run
directories. Only their data directories stay. Without a name, all nodes lose their power.
'shoal lab start' boots a node again.`,
		Example: "  shoal lab power-cut node3\n  shoal lab power-cut && shoal lab start node2",
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			return l.PowerCut(cmd.Context(), args...)
		}}
}

func labPartition(c *cli.Env, name *string) *cobra.Command {
	return &cobra.Command{Use: "partition NODE[,NODE...] NODE[,NODE...]", Short: "Stop traffic between two groups of nodes", Args: cli.Exactly(2),
		RunE: func(_ *cobra.Command, args []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			return l.Partition(strings.Split(args[0], ","), strings.Split(args[1], ","))
		}}
}

func labHeal(c *cli.Env, name *string) *cobra.Command {
	return &cobra.Command{Use: "heal", Short: "Restore traffic between all nodes", Args: cli.Exactly(0),
		RunE: func(*cobra.Command, []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			return l.Heal()
		}}
}

func labDown(c *cli.Env, name *string) *cobra.Command {
	return &cobra.Command{Use: "down", Short: "Remove a lab and everything in it", Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			return l.Down(cmd.Context())
		}}
}

func labLoad(c *cli.Env, name *string) *cobra.Command {
	return &cobra.Command{Use: "load FILE", Short: "Load an image from a tar archive into all nodes", Args: cli.Exactly(1),
		Example: "  shoal lab load web.tar",
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			file, err := filepath.Abs(args[0])
			if err != nil {
				return err
			}
			if _, err := os.Stat(file); err != nil {
				return err
			}
			for _, n := range l.Nodes() {
				out, err := l.Run(cmd.Context(), n.Name, l.Binary, "image", "load", "-i", file)
				if err != nil {
					return fmt.Errorf("%s: %w", n.Name, err)
				}
				fmt.Fprintf(cli.Paragraphs(c.Out), "%s: %s\n", n.Name, strings.TrimSpace(out))
			}
			return nil
		}}
}

// labNodes completes the names of a lab's nodes.
func labNodes(name *string) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		l, err := lab.Open(*name)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return convert.Each(l.Nodes(), func(n lab.Node) string { return n.Name }), cobra.ShellCompDirectiveNoFileComp
	}
}
