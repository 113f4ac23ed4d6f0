package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/agent"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/keyvalue"
	"github.com/shoalnet/shoal/dns"
	dockerapi "github.com/shoalnet/shoal/docker/api"
	"github.com/shoalnet/shoal/docker/engine"
	"github.com/shoalnet/shoal/flows/conntrack"
	ingressnft "github.com/shoalnet/shoal/ingress/nft"
	"github.com/shoalnet/shoal/internal/nl"
	"github.com/shoalnet/shoal/internal/quiet"
	"github.com/shoalnet/shoal/internal/walk"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/overlay/vxlan"
	policynft "github.com/shoalnet/shoal/policy/nft"
	"github.com/shoalnet/shoal/requests/kernel"
	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/runtime/attached"
	"github.com/shoalnet/shoal/runtime/cgroup"
	"github.com/shoalnet/shoal/runtime/container"
	"github.com/shoalnet/shoal/runtime/process"
	"github.com/shoalnet/shoal/runtime/ulimit"
	"github.com/shoalnet/shoal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/ipvs"
	"github.com/shoalnet/shoal/vip/nft"
)

const resolvConfPath = "/etc/resolv.conf"

// dataPaths are the values of --data-path.
var dataPaths = []string{"auto", "ipvs", "nft"}

// fastPaths are the values of --fast-path.
var fastPaths = []string{"auto", "network", "off"}

func (c *cli) agentCmd() *cobra.Command {
	cfg := agent.Config{Version: versionString()}
	var runDir, dataPath, fastPath, logLevel, logFormat, dockerEngine string
	var hidden, engineLabels, ulimits []string
	var stopTasks bool
	var pageFlags uiFlags
	var ctr container.Config
	cmd := &cobra.Command{
		Use: "agent", Short: "Run this node's agent", Args: exactly(0),
		Long: `Agent is the daemon of a node. It listens only on its unix socket until 'shoal init' or
'shoal join' gives it an address to advertise.

Tasks and their networks continue when the agent stops or is killed. The agent manages them
again after it restarts. At a shutdown of the machine, or with --stop-tasks, the agent first
removes the tasks from all load balancers, then stops each with its own signal and grace period.

The directories of the agent and of containerd, and those of --hide, appear empty to tasks.
Their sockets would give a task control of the cluster or the node.`,
		Example: `  shoal agent
  shoal agent --data-dir /srv/shoal --data-path nft --log-level debug
  shoal agent --hide /root --hide /etc/ssl/private`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Socket = c.socket
			var level slog.Level
			if err := level.UnmarshalText([]byte(logLevel)); err != nil {
				return usageError(cmd, fmt.Errorf("--log-level %q: use debug, info, warn or error", logLevel))
			}
			opt := &slog.HandlerOptions{Level: level}
			switch logFormat {
			case "text":
				cfg.Log = slog.New(quiet.New(slog.NewTextHandler(c.err, opt)))
			case "json":
				cfg.Log = slog.New(quiet.New(slog.NewJSONHandler(c.err, opt)))
			default:
				return usageError(cmd, fmt.Errorf("--log-format %q: use text or json", logFormat))
			}
			switch cfg.DockerSocket {
			case "none":
				cfg.DockerSocket = ""
			case "":
				cfg.DockerSocket, cfg.DockerOptional = filepath.Join(runDir, "docker.sock"), true
				if len(cfg.DockerSocket) > maxSocket && !cmd.Flags().Changed("docker-socket") {
					cfg.Log.Warn("no socket for Docker's API: its path is too long: name another with --docker-socket", "path", cfg.DockerSocket)
					cfg.DockerSocket = ""
				}
			}
			page, err := pageFlags.server(&cfg, runDir)
			if err != nil {
				return usageError(cmd, err)
			}
			defer page.Close()
			if s := os.Getenv("SHOAL_LARGE_ABOVE"); s != "" {
				n, err := strconv.Atoi(strings.TrimSpace(s))
				if cfg.LargeAbove = n; err != nil || n < 1 {
					return usageError(cmd, fmt.Errorf("SHOAL_LARGE_ABOVE=%q: use a number of nodes, at least 1", s))
				}
			}
			if s := os.Getenv("SHOAL_PROBE_FACTOR"); s != "" {
				n, err := strconv.Atoi(strings.TrimSpace(s))
				if err != nil || n < 1 || n > 10 {
					return usageError(cmd, fmt.Errorf("SHOAL_PROBE_FACTOR=%q: use a whole number from 1 to 10", s))
				}
				cfg.Gossip = cfg.Gossip.SlowProbes(n)
			}
			if err := cfg.Validate(); err != nil {
				return usageError(cmd, err)
			}
			if dockerEngine == "" {
				if dockerEngine = "off"; cfg.Instance == defaultInstance {
					dockerEngine = engine.DefaultHost
				}
			}
			if dockerEngine != "off" {
				if err := engine.ValidateHost(dockerEngine); err != nil {
					return usageError(cmd, fmt.Errorf("--docker-engine %w", err))
				}
			}
			if !slices.Contains(dataPaths, dataPath) {
				return usageError(cmd, fmt.Errorf("--data-path %q: use %s", dataPath, strings.Join(dataPaths, ", ")))
			}
			if !slices.Contains(fastPaths, fastPath) {
				return usageError(cmd, fmt.Errorf("--fast-path %q: use auto, network or off", fastPath))
			}
			if os.Geteuid() != 0 {
				return fmt.Errorf("the agent needs root for network namespaces and devices: run it as root or with systemd")
			}
			for _, d := range hidden {
				if !filepath.IsAbs(d) || filepath.Clean(d) == "/" {
					return usageError(cmd, fmt.Errorf("--hide %q: use an absolute path, like /root", d))
				}
			}
			if err := ctr.Pull.Validate(); err != nil {
				return usageError(cmd, err)
			}
			l, err := keyvalue.Labels(engineLabels)
			if err == nil {
				err = spec.ValidateEngineLabels(l)
			}
			if cfg.Labels = l; err != nil {
				return usageError(cmd, fmt.Errorf("--label: %w", err))
			}
			if cfg.ImageTTL < 0 {
				return usageError(cmd, fmt.Errorf("--image-ttl %s is negative: use 0 to keep images", cfg.ImageTTL))
			}
			if stopTasks {
				cfg.GoesDown = func() bool { return true }
			}
			if ctr.Namespace == "" {
				ctr.Namespace = cfg.Instance
			}
			if _, err := ulimit.Parse(ulimits); err != nil {
				return usageError(cmd, fmt.Errorf("--default-ulimit: %w", err))
			}
			return runAgent(cmd.Context(), cfg, runDir, dataPath, fastPath, dockerEngine, hidden, ulimits, ctr)
		},
	}
	f := cmd.Flags()
	pageFlags.add(f)
	f.StringVar(&cfg.DataDir, "data-dir", "/var/lib/shoal", "directory for persistent state: identity, Raft log, task output")
	f.StringVar(&runDir, "run-dir", "/run/shoal", "directory for runtime state, cleared on reboot")
	f.StringArrayVar(&hidden, "hide", nil, "directory that appears empty to the node's tasks (repeatable)")
	f.StringVar(&cfg.NodeName, "node-name", "", "name of the node when it joins a cluster (default: the host name); rename it later with 'shoal node update --name'")
	f.StringVar(&cfg.AdvertiseAddr, "advertise-addr", "", "default for --advertise-addr of 'shoal init' and 'shoal join'")
	f.StringArrayVar(&engineLabels, "label", nil, "set an engine label, KEY=VALUE, for placement constraints on engine.labels.KEY (repeatable); to set node.labels.KEY, use 'shoal node update --label-add'")
	f.IntVar(&cfg.ControlPort, "control-port", agent.DefaultControlPort, "TCP port of the control API between nodes")
	f.IntVar(&cfg.GossipPort, "gossip-port", agent.DefaultGossipPort, "TCP and UDP port for gossip between nodes")
	f.IntVar(&cfg.EncryptionPort, "encryption-port", spec.DefaultEncryptionPort, "UDP port for encrypted networks, which use the next port, too; 0: run no tasks of such networks")
	f.StringVar(&cfg.SocketGroup, "socket-group", agent.DefaultSocketGroup, "group allowed to use the agent's socket (equivalent to root on the cluster); if the group doesn't exist, only root can")
	f.StringVar(&cfg.DockerSocket, "docker-socket", "", "socket to serve Docker's API on, for the docker command; none: don't serve it (default: docker.sock in --run-dir)")
	f.StringVar(&dockerEngine, "docker-engine", "", "socket of this machine's Docker Engine, whose containers can use Shoal's networks; off: leave Docker alone (default "+engine.DefaultHost+"; with another --instance: off)")
	f.StringVar(&cfg.MetricsAddr, "metrics-addr", "", "ADDRESS:PORT to serve Prometheus metrics on, without authentication (default: only on the unix socket)")
	f.StringVar(&dataPath, "data-path", "auto", "load balancer for virtual IPs: ipvs, nft (nftables), or auto (ipvs if the kernel has it, else nft)")
	f.StringVar(&fastPath, "fast-path", "auto", "auto: eBPF takes packets past their network's rules and the host's IP stack, and balances virtual IPs in sockets, as far as the kernel supports it; network: past the network's rules only; off: every packet passes the rules")
	f.DurationVar(&cfg.DNSStale, "dns-stale", 0, "how long expired DNS answers can be used when no resolver responds (RFC 8767); 0: never")
	f.StringVar(&ctr.Address, "containerd", container.DefaultAddress, "socket of containerd, which runs images; empty: this node runs only installed programs, not images")
	f.StringVar(&ctr.Namespace, "containerd-namespace", "", "containerd namespace of this agent (default: the value of --instance)")
	f.StringArrayVar(&ulimits, "default-ulimit", nil, "default ulimit of containers, NAME=SOFT[:HARD], which --ulimit overrides (repeatable; default nofile=1024:524288)")
	f.StringVar(&ctr.Snapshotter, "snapshotter", "", "containerd snapshotter (default overlayfs)")
	f.StringVar(&ctr.Pull.HostsDir, "registry-config", "/etc/shoal/certs.d", "directory of registry settings: a subdirectory per registry, with certificates or containerd's hosts.toml")
	f.StringArrayVar(&ctr.Pull.Insecure, "insecure-registry", nil, "registry to use without TLS or without checking certificates: HOST[:PORT] or an address range in CIDR format (repeatable)")
	f.StringArrayVar(&ctr.Pull.Mirrors, "registry-mirror", nil, "URL of a mirror to try before Docker Hub (repeatable)")
	f.DurationVar(&ctr.Pull.Stall, "pull-timeout", time.Minute, "how long to wait for data from a registry before a pull times out")
	f.DurationVar(&cfg.ImageTTL, "image-ttl", 7*24*time.Hour, "how long to keep an image after its last task ended (0: forever); applies only to images pulled automatically for tasks")
	f.StringVar(&cfg.Instance, "instance", defaultInstance, "name prefix of the agent's kernel objects, to run several agents on one machine")
	f.BoolVar(&stopTasks, "stop-tasks", false, "drain and stop the node's tasks whenever the agent stops, not only at a shutdown; for a node that runs in a container")
	f.StringVar(&logLevel, "log-level", "info", "log level: debug, info, warn or error")
	f.StringVar(&logFormat, "log-format", "text", "log format: text or json")
	_ = cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions([]string{"debug", "info", "warn", "error"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("log-format", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("data-path", cobra.FixedCompletions(dataPaths, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("fast-path", cobra.FixedCompletions(fastPaths, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// defaultInstance is that of the only agent on a machine.
const defaultInstance = "shoal"

// maxSocket is the longest path of a unix socket (unix(7)).
const maxSocket = 107

// runAgent picks the implementations and runs the agent.
func runAgent(ctx context.Context, cfg agent.Config, runDir, dataPath, fastPath, dockerEngine string, hidden, ulimits []string, ctr container.Config) error {
	if err := vxlan.Probe(); err != nil {
		return err
	}
	notices, err := nl.Listen("", overlay.VIPLabel)
	if err != nil {
		// Then everything is read in every pass.
		cfg.Log.Warn("can't subscribe to kernel notifications; the agent will use more CPU", "error", err)
	}
	defer notices.Close()
	if cfg.VIP, cfg.VIPReason, err = pickDataPath(dataPath, notices, cfg.Log); err != nil {
		return err
	}
	closeFastPath := pickFastPath(&cfg, fastPath, notices)
	defer func() {
		if err := closeFastPath(); err != nil {
			cfg.Log.Warn("can't close the fast path", "err", err)
		}
	}()
	dp := vxlan.New(vxlan.Config{Instance: cfg.Instance, FastPath: cfg.FastPath != nil, Log: cfg.Log, Notices: notices})
	cfg.Overlay = dp
	cfg.WatchKernel, cfg.Drops = dp.Watch, dp.Drops
	cfg.UnderlayMTU, cfg.UnderlayDevices = dp.UnderlayMTU, dp.UnderlayDevices
	if cfg.EncryptionPort != 0 {
		cfg.WireGuard, cfg.WireGuardInstalled, cfg.Unheard = vxlan.ProbeWireGuard, vxlan.WireGuardInstalled, dp.Unheard
	}
	cfg.OpenProber = func(netns string) (agent.Prober, error) { return vxlan.OpenProber(netns) }
	if err := ingressnft.Probe(); err != nil {
		return err
	}
	ports := ingressnft.New(ingressnft.Config{Instance: cfg.Instance, Log: cfg.Log, Notices: notices})
	defer ports.Close()
	cfg.Ingress, cfg.Blocked, cfg.DropRules = ports, ports.Blocked, ports.DropRules
	cfg.Policy = policynft.New(policynft.Config{Notices: notices, IPVS: cfg.VIP.Name() == "ipvs"})
	cfg.Tracer = walk.Walker{}
	cfg.Flows = conntrack.Reader{}
	cfg.Requests, cfg.RequestsFile = kernel.Reader{}, filepath.Join(runDir, "requests.json")
	cfg.Cleanup = func() error {
		return errors.Join(closeFastPath(), ports.Cleanup(), vxlan.Cleanup(cfg.Instance), cgroup.Clear(cgroup.Root+"/"+cfg.Instance))
	}
	cfg.HostRoutes = func() []netip.Prefix {
		rs, err := nl.HostRoutes()
		if err != nil {
			cfg.Log.Warn("can't read the host's routes; a new subnet may overlap one", "error", err)
		}
		return rs
	}
	cfg.Upstreams = dns.Upstreams(resolvConfPath)
	cfg.Dial = nl.Dial
	cfg.SearchDomains = func() []string { return dns.SearchDomains(resolvConfPath) }
	// The kernel's out-of-memory killer takes tasks first; what this process starts
	// for them takes its own value. It needs CAP_SYS_RESOURCE: where that is missing,
	// there is no protection to have.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-500"), 0) // dockerd's
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("own executable: %w", err)
	}
	hidden = append(hidden, cfg.DataDir, runDir)
	if !slices.ContainsFunc(hidden, func(d string) bool { return within(cfg.Socket, d) }) {
		cfg.Log.Warn("tasks that run as root can use the agent's socket; move it below --run-dir, or hide its directory with --hide", "socket", cfg.Socket)
	}
	hidden = append(hidden, containerdDirs(ctr.Address)...)
	cfg.Volumes = &volume.Store{Dir: filepath.Join(cfg.DataDir, "volumes"), Hidden: hidden}
	executors := map[string]runtime.Executor{}
	if ctr.Address != "" {
		node := cfg.NodeName
		if h, err := os.Hostname(); err == nil && node == "" {
			node = h
		}
		ctr.Instance, ctr.Node, ctr.RunDir, ctr.Volumes, ctr.Hidden, ctr.Log = cfg.Instance, node, runDir, cfg.Volumes, hidden, cfg.Log
		x := container.New(ctr)
		defer x.Close()
		cfg.Images, executors[runtime.ExecutorContainer] = x, x
	}
	rt, err := process.New(process.Config{Executors: executors, Instance: cfg.Instance, Cgroup: cgroup.Root + "/" + cfg.Instance, StateDir: filepath.Join(cfg.DataDir, "tasks"), RunDir: filepath.Join(runDir, "tasks"), Hidden: hidden, Ulimits: ulimits, Exe: []string{exe}, Log: cfg.Log})
	if err != nil {
		return err
	}
	if cfg.Runtime, err = attached.New(rt, attached.Config{Instance: cfg.Instance, Dir: filepath.Join(runDir, "attached"), Leave: vxlan.Leave, Exe: []string{exe}, Log: cfg.Log}); err != nil {
		return errors.Join(err, rt.Close())
	}
	// Of a unit of Type=notify; the variable is no affair of tasks.
	notify := os.Getenv("NOTIFY_SOCKET")
	if cfg.GoesDown == nil {
		cfg.GoesDown = func() bool { return goesDown(notify) }
	}
	cfg.Docker = dockerapi.New(client.New(cfg.Socket), cfg.Version, cfg.Log)
	cfg.Ready = func() { _, _ = daemon.SdNotify(true, daemon.SdNotifyReady) }
	var eng *engine.Engine
	if dockerEngine != "off" {
		if eng, err = engine.New(engine.Config{Client: client.New(cfg.Socket), Host: dockerEngine, Driver: cfg.Instance, Plugin: filepath.Join(engine.PluginDir, cfg.Instance+".sock"),
			Dir: cfg.DataDir, Own: []string{cfg.DockerSocket}, Log: cfg.Log}); err != nil {
			return errors.Join(err, cfg.Runtime.Close())
		}
		cfg.DockerFindings = eng.Findings
	}
	a, err := agent.New(cfg)
	if err != nil {
		return errors.Join(err, cfg.Runtime.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	if eng != nil {
		wg.Go(func() { eng.Run(ctx) })
	}
	err = a.Run(ctx)
	cancel()
	wg.Wait()
	return errors.Join(err, cfg.Runtime.Close())
}

// within tells whether a path is below a directory.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// pickDataPath chooses the VIP data path, and says why.
func pickDataPath(want string, notices *nl.Notices, log *slog.Logger) (vip.Dataplane, string, error) {
	switch want {
	case "ipvs":
		if err := ipvs.Probe(); err != nil {
			return nil, "", fmt.Errorf("data path ipvs: %w: use --data-path nft, or auto", err)
		}
		return ipvs.New(ipvs.Config{Log: log}), "set with --data-path", nil
	case "nft":
		if err := nft.Probe(); err != nil {
			return nil, "", fmt.Errorf("data path nft: %w", err)
		}
		return nft.New(nft.Config{Log: log, Notices: notices}), "set with --data-path", nil
	case "auto":
		ipvsErr := ipvs.Probe()
		if ipvsErr == nil {
			return ipvs.New(ipvs.Config{Log: log}), "the kernel has IPVS", nil
		}
		if err := nft.Probe(); err != nil {
			return nil, "", fmt.Errorf("no VIP data path works here: ipvs: %w; nft: %w", ipvsErr, err)
		}
		log.Warn("IPVS not available; using nftables for virtual IPs", "reason", ipvsErr)
		return nft.New(nft.Config{Log: log, Notices: notices}), ipvsErr.Error(), nil
	}
	return nil, "", fmt.Errorf("data path %q is unknown", want)
}

// containerdDirs are containerd's, which tasks find empty: who reaches its socket rules
// the node, and in them are the file systems of all containers. The directory of a socket
// that lies among others' things is not its own.
func containerdDirs(socket string) []string {
	if socket == "" {
		return nil
	}
	dirs := []string{"/var/lib/containerd"} // its default root
	if d := filepath.Dir(socket); !slices.Contains([]string{"/", "/run", "/var/run", "/tmp"}, d) {
		dirs = append(dirs, d)
	}
	return dirs
}
