package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/spec"
)

func (c *cli) svcCmd() *cobra.Command {
	return group("svc", "Manage services", []string{"service"}, c.svcCreate(), c.svcUpdate(), c.svcLs(), c.svcPs(), c.svcInspect(), c.svcScale(), c.svcRollback(), c.svcRebalance(), c.svcLogs(), c.svcRm())
}

// taskFlags are the flags that svc create and run share.
type taskFlags struct {
	env, envFile, networks, aliases, labels []string
	labelFile, taskLabels                   []string
	hostname, user, dir, stopSignal         string
	stopGrace                               time.Duration
	logDriver                               string
	logOpts                                 []string

	dns, dnsSearch, dnsOptions, hosts, links, expose, publish []string
	ip                                                        string // of the first network

	health    healthFlags
	image     containerFlags
	resources resourceFlags
}

func (t *taskFlags) add(f *pflag.FlagSet, hostShort string) {
	f.SetNormalizeFunc(dockerFlags)
	f.StringArrayVarP(&t.env, "env", "e", nil, "set an environment variable, KEY=VALUE, or only KEY to use this shell's value (repeatable)")
	f.StringArrayVar(&t.envFile, "env-file", nil, "read in a file of environment variables, one KEY=VALUE per line")
	f.StringArrayVar(&t.networks, "network", nil, "connect to a network: NAME, or name=NAME,alias=ALIAS,ip=IP (default \"default\"; repeatable)")
	f.StringSliceVar(&t.aliases, "network-alias", nil, "add an alias on each network (repeatable)")
	f.StringArrayVarP(&t.labels, "label", "l", nil, "set a label, KEY=VALUE (repeatable)")
	f.StringArrayVar(&t.labelFile, "label-file", nil, "read in a file of labels, one KEY=VALUE per line")
	f.StringVarP(&t.hostname, "hostname", hostShort, "", "host name of the task (default: its name)")
	f.StringVarP(&t.user, "user", "u", "", "user name or UID, and optionally group: NAME[:GROUP]")
	f.StringVarP(&t.dir, "workdir", "w", "", "working directory of the command")
	f.StringSliceVar(&t.dns, "dns", nil, "set a custom DNS server (default: the node's; repeatable)")
	f.StringSliceVar(&t.dnsSearch, "dns-search", nil, "set a custom DNS search domain, or . for none (default: the node's; repeatable)")
	f.StringSliceVar(&t.dnsOptions, "dns-option", nil, "set a DNS option of resolv.conf, like ndots:2 (repeatable)")
	f.StringArrayVar(&t.hosts, "add-host", nil, "add a host-to-IP mapping to /etc/hosts, NAME:ADDRESS; host-gateway stands for the node's address (repeatable)")
	f.StringArrayVar(&t.links, "link", nil, "add a link to a task or service, NAME:ALIAS, with Docker's environment variables (deprecated in Docker; repeatable)")
	f.StringSliceVar(&t.expose, "expose", nil, "expose a port to tasks that link to this one, PORT[/PROTOCOL] (repeatable)")
	f.StringVar(&t.stopSignal, "stop-signal", "", "signal to stop the task (default SIGTERM)")
	f.StringVar(&t.logDriver, "log-driver", "", logDriverHelp)
	f.StringArrayVar(&t.logOpts, "log-opt", nil, logOptHelp)
	t.health.add(f)
}

const (
	logDriverHelp = "logging driver: json-file or local (both store the output in files on the node)"
	logOptHelp    = "logging driver option (repeatable): max-size=SIZE of each log file (default 10m), or max-file=NUMBER of log files (default 3)"
)

// attachments parses --network: a name, or Docker's name=…,alias=…,ip=….
func (t *taskFlags) attachments() ([]*shoalv1.NetworkAttachment, error) {
	var out []*shoalv1.NetworkAttachment
	for _, n := range t.networks {
		if strings.HasPrefix(n, spec.SharedNetwork) {
			return nil, fmt.Errorf("--network %s can't be combined with other networks, and works only for single tasks: use it alone, with 'shoal run'", n)
		}
		a := &shoalv1.NetworkAttachment{Network: n, Aliases: slices.Clone(t.aliases)}
		if strings.Contains(n, "=") {
			a.Network = ""
			for _, kv := range strings.Split(n, ",") {
				k, v, _ := strings.Cut(kv, "=")
				switch k {
				case "name":
					a.Network = v
				case "alias":
					a.Aliases = append(a.Aliases, v)
				case "ip", "ip6", "vip":
					a.Addrs = append(a.Addrs, v)
				default:
					return nil, fmt.Errorf("--network %q: key %q is unknown: use name, alias or ip", n, k)
				}
			}
		}
		if a.Network == "" {
			return nil, fmt.Errorf("--network %q names no network", n)
		}
		out = append(out, a)
	}
	if len(out) == 0 && (len(t.aliases) > 0 || t.ip != "") {
		out = append(out, &shoalv1.NetworkAttachment{Network: spec.DefaultNetwork, Aliases: t.aliases})
	}
	if t.ip != "" {
		out[0].Addrs = append(out[0].Addrs, t.ip)
	}
	return out, nil
}

func (t *taskFlags) spec(command []string) (*shoalv1.TaskSpec, error) {
	s := &shoalv1.TaskSpec{Command: spec.Texts(command), Dns: t.dns, DnsSearch: t.dnsSearch, DnsOptions: t.dnsOptions, ExtraHosts: t.hosts, Links: t.links, Expose: t.expose, Hostname: t.hostname, User: spec.Text(t.user), Dir: spec.Text(t.dir), StopSignal: t.stopSignal, StopGraceMs: graceMs(t.stopGrace)}
	if _, err := spec.ParseSignal(t.stopSignal); err != nil {
		return nil, fmt.Errorf("--stop-signal: %w", err)
	}
	env, err := fileLines("--env-file", t.envFile)
	if err != nil {
		return nil, err
	}
	for _, l := range env {
		if !strings.Contains(l, "=") {
			if v, ok := os.LookupEnv(l); ok {
				s.Env = append(s.Env, l+"="+v)
			}
			continue
		}
		s.Env = append(s.Env, l)
	}
	for _, e := range t.env {
		if !strings.Contains(e, "=") {
			v, ok := os.LookupEnv(e)
			if !ok {
				continue
			}
			e += "=" + v
		}
		s.Env = append(s.Env, e)
	}
	s.Env = spec.Texts(s.Env)
	lines, err := fileLines("--label-file", t.labelFile)
	if err != nil {
		return nil, err
	}
	if s.Health, err = t.health.apply(nil); err != nil {
		return nil, err
	}
	kept, err := spec.ParseLog(t.logDriver, t.logOpts)
	if err != nil {
		return nil, err
	}
	s.Log = api.LogConfig(kept)
	if t.resources.set != nil {
		r, err := t.resources.apply(spec.Resources{})
		if err != nil {
			return nil, err
		}
		s.Resources = api.Resources(r)
	}
	s.Labels, err = labels(append(lines, t.labels...))
	return s, err
}

// dockerFlags takes Docker's older spellings of flags.
func dockerFlags(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	switch name {
	case "net":
		name = "network"
	case "net-alias":
		name = "network-alias"
	case "dns-opt":
		name = "dns-option"
	}
	return pflag.NormalizedName(name)
}

const listenTimeoutHelp = "how long a replacement replica may take to start listening before the update counts it as failed (0: don't check)"

// listenTimeoutMs is the value of --listen-timeout as the API has it.
func listenTimeoutMs(d time.Duration) (int64, error) {
	switch {
	case d < 0 || d%time.Millisecond != 0:
		return 0, fmt.Errorf("--listen-timeout %s: use a whole number of milliseconds, like 90s, or 0", d)
	case d == 0:
		return spec.NoListenTimeout.Milliseconds(), nil
	}
	return d.Milliseconds(), nil
}

func (c *cli) svcCreate() *cobra.Command {
	req := &shoalv1.ServiceSpec{}
	var tf taskFlags
	var detach, quiet, tty bool
	var restartDelay, restartWindow, listenTimeout time.Duration
	var prefs []string
	var onMissing string
	var secrets, configs []string
	var policy, back policyFlags
	var balance balanceFlags
	cmd := &cobra.Command{
		Use: "create [flags] IMAGE|-- [COMMAND] [ARG...]", Short: "Create a service", Args: cobra.ArbitraryArgs,
		Long: `Create makes a service from an image or, after --, from a program that is installed on
the nodes. It pins the image to its current digest, so that all replicas run the same
version, and waits until the replicas are running.

With --attach the service runs nothing. Its backends are the containers of Docker, podman
or nerdctl on its networks that have the labels.`,
		Example: `  shoal svc create --name web --replicas 3 --network app nginx
  shoal svc create --name web --replicas 3 --network app -- nginx -g 'daemon off;'
  shoal svc create --name db --network app --constraint node.labels.disk==ssd -- postgres -D /data
  shoal svc create --name web --replicas 3 --network app --publish 8080:80 -- nginx -g 'daemon off;'
  shoal svc create --name shop --network app --attach label=app=shop`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkAttachFlags(cmd, req.GetAttach(), args); err != nil {
				return usageError(cmd, err)
			}
			if len(args) == 0 && len(req.GetAttach()) == 0 {
				return usageError(cmd, fmt.Errorf("no image and no command: add an image, or a program installed on the node after --, like: shoal svc create --name web -- nginx -g 'daemon off;'"))
			}
			var image string
			var command []string
			if len(args) > 0 {
				image, command = imageArgs(cmd, args)
			}
			var err error
			if req.Task, err = tf.spec(command); err != nil {
				return usageError(cmd, err)
			}
			tf.image.entrypointGiven = cmd.Flags().Changed("entrypoint")
			if len(req.GetAttach()) > 0 {
				req.Replicas, req.Task.StopGraceMs = 0, 0 // not the defaults of their flags
			} else if err := c.setContainer(req.Task, &tf.image, "svc create --name NAME", image, command, true, tf.health.none); err != nil {
				return usageError(cmd, err)
			}
			if req.Networks, err = tf.attachments(); err != nil {
				return usageError(cmd, err)
			}
			req.Task.Tty = tty
			req.Labels = req.Task.Labels
			if req.Task.Labels, err = labels(tf.taskLabels); err != nil {
				return usageError(cmd, err)
			}
			if req.Task.Secrets, err = blobRefs(spec.KindSecret, secrets); err != nil {
				return usageError(cmd, err)
			}
			if req.Task.Configs, err = blobRefs(spec.KindConfig, configs); err != nil {
				return usageError(cmd, err)
			}
			req.RestartDelayMs, req.RestartWindowMs = restartDelay.Milliseconds(), restartWindow.Milliseconds()
			if req.Mode == spec.ModeReplicated {
				req.Mode = "" // which managers of before know, too
			}
			if global(req.Mode) {
				if cmd.Flags().Changed("replicas") {
					return usageError(cmd, client.ErrReplicas)
				}
				req.Replicas = 0
			}
			if req.Spread, err = spreads(prefs); err != nil {
				return usageError(cmd, err)
			}
			if cmd.Flags().Changed("listen-timeout") {
				if req.ListenTimeoutMs, err = listenTimeoutMs(listenTimeout); err != nil {
					return usageError(cmd, err)
				}
			}
			req.Update, req.Rollback = policy.apply(nil, req.Task), back.apply(nil, req.Task)
			if req.Balance, err = balance.apply(nil); err != nil {
				return usageError(cmd, err)
			}
			if cmd.Flags().Changed("on-missing-volume") {
				if req.OnMissingVolume, err = spec.ParseOnMissingVolume(onMissing); err != nil {
					return usageError(cmd, err)
				}
			}
			ports, err := client.ParsePublishes(tf.publish, spec.PortIngress)
			if err != nil {
				return usageError(cmd, err)
			}
			req.Ports = api.Ports(ports)
			if req.Name == "" {
				req.Name = "svc-" + spec.NewID()[:6]
			}
			if err := c.api().Link(cmd.Context(), req.Task, req.Name, req.Networks); err != nil {
				return err
			}
			if err := c.pinImage(cmd.Context(), req.Task, &tf.image, "svc create --name "+req.Name, image, command); err != nil {
				return err
			}
			svc, err := c.api().CreateService(cmd.Context(), req)
			if err != nil {
				return err
			}
			fmt.Fprintln(c.out, svc.Id)
			c.warnOfVolumes(cmd.Context(), svc)
			if detach {
				return nil
			}
			return c.converge(cmd.Context(), svc, quiet)
		},
	}
	f := cmd.Flags()
	policy.add(cmd, "update")
	back.add(cmd, "rollback")
	balance.add(cmd)
	addOnMissingVolume(cmd, &onMissing)
	f.SetInterspersed(false) // what follows the program is the program's, as in Docker
	f.StringVar(&req.Name, "name", "", "service name, which is also its DNS name")
	f.Int32Var(&req.Replicas, "replicas", 1, "number of tasks")
	f.StringVar(&req.EndpointMode, "endpoint-mode", spec.EndpointModeVIP, "endpoint mode: vip (one load-balanced address) or dnsrr (the replicas' addresses)")
	f.StringArrayVar(&req.Attach, "attach", nil, "run no program, and use attached containers as backends: label=KEY or label=KEY=VALUE (repeatable; all must match)")
	f.StringArrayVar(&req.AllowFrom, "allow-from", nil, "let only these connect to the service: SERVICE, NETWORK or CIDR[:PORT], or none (repeatable)")
	f.StringArrayVar(&req.AllowTo, "allow-to", nil, "let the service's tasks connect only to these, as in --allow-from (repeatable)")
	f.StringArrayVar(&req.Constraints, "constraint", nil, "placement constraint, like node.role!=manager or node.labels.disk==ssd (repeatable)")
	f.StringVar(&req.Mode, "mode", spec.ModeReplicated, "service mode: replicated, global (one task per node), replicated-job or global-job (tasks that run to completion)")
	f.Int32Var(&req.MaxConcurrent, "max-concurrent", 0, "number of job tasks to run concurrently (default: all)")
	f.StringArrayVar(&prefs, "placement-pref", nil, placementPrefHelp)
	f.Int32Var(&req.MaxPerNode, "replicas-max-per-node", 0, "maximum number of tasks per node (0: no limit)")
	f.StringVar(&req.RestartCondition, "restart-condition", "", restartConditionHelp)
	f.DurationVar(&restartWindow, "restart-window", 0, restartWindowHelp)
	f.DurationVar(&restartDelay, "restart-delay", 0, "delay before the first restart; doubles with each restart, up to 30s (default 100ms)")
	f.DurationVar(&listenTimeout, "listen-timeout", spec.DefaultListenTimeout, listenTimeoutHelp)
	f.Int32Var(&req.RestartMax, "restart-max-attempts", 0, "maximum number of restarts before giving up (0: no limit)")
	f.StringArrayVarP(&tf.publish, "publish", "p", nil, publishHelp)
	f.StringVar(&tf.ip, "vip", "", "virtual IP on the first network (default: a free one)")
	f.StringArrayVar(&tf.hosts, "host", nil, "same as --add-host")
	_ = f.MarkHidden("host")
	f.DurationVar(&tf.stopGrace, "stop-grace-period", spec.DefaultStopGrace, "time to wait before force killing a task")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	f.BoolVarP(&tty, "tty", "t", false, "allocate a pseudo-terminal for each replica")
	f.StringArrayVar(&tf.taskLabels, "container-label", nil, "set a label on the tasks, KEY=VALUE (repeatable); --label sets it on the service")
	tf.add(f, "")
	tf.image.add(f, true)
	tf.resources.add(f, true)
	f.StringArrayVar(&secrets, "secret", nil, "give access to a secret: NAME, or source=NAME with target=, uid=, gid= or mode=, separated by commas (repeatable)")
	f.StringArrayVar(&configs, "config", nil, "give access to a config: NAME, or source=NAME with target=, uid=, gid= or mode=, separated by commas (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("secret", c.completeBlobs(spec.KindSecret))
	_ = cmd.RegisterFlagCompletionFunc("config", c.completeBlobs(spec.KindConfig))
	_ = cmd.RegisterFlagCompletionFunc("network", c.complete(c.networkNames))
	_ = cmd.RegisterFlagCompletionFunc("endpoint-mode", cobra.FixedCompletions([]string{"vip", "dnsrr"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("mode", cobra.FixedCompletions(modes, cobra.ShellCompDirectiveNoFileComp))
	completeConditions(cmd)
	return cmd
}

const (
	placementPrefHelp    = "placement preference, spread=node.labels.KEY: spread replicas evenly over the label's values (repeatable; the first label takes priority)"
	restartConditionHelp = "restart when condition is met: any (default), on-failure or none"
	restartWindowHelp    = "how long a task must run to count as started successfully; this resets its restart count (default 10s)"
)

var modes = []string{spec.ModeReplicated, spec.ModeGlobal, spec.ModeReplicatedJob, spec.ModeGlobalJob}

func global(mode string) bool { return spec.ServiceSpec{Mode: mode}.Global() }
func job(mode string) bool    { return spec.ServiceSpec{Mode: mode}.Job() }

func completeConditions(cmd *cobra.Command) {
	_ = cmd.RegisterFlagCompletionFunc("restart-condition", cobra.FixedCompletions([]string{spec.RestartAny, spec.RestartOnFailure, spec.RestartNone}, cobra.ShellCompDirectiveNoFileComp))
}

// spreads reads placement preferences, of which there is one strategy.
func spreads(prefs []string) ([]string, error) {
	var out []string
	for _, p := range prefs {
		d, ok := strings.CutPrefix(p, "spread=")
		if !ok {
			return nil, fmt.Errorf("placement preference %q: use spread=node.labels.KEY", p)
		}
		if err := spec.ValidateSpread(d); err != nil {
			return nil, err
		}
		out = append(out, d)
	}
	return out, nil
}

// convergeAll is converge for one service after the other, unless the user does not wait.
func (c *cli) convergeAll(ctx context.Context, ss []*shoalv1.Service, detach, quiet bool) error {
	if detach {
		return nil
	}
	for _, s := range ss {
		if err := c.converge(ctx, s, quiet); err != nil {
			return err
		}
	}
	return nil
}

// converge waits until a service is up, shows how far it is, and says what stands in the
// way when it takes long. See [client.Client.Converge].
func (c *cli) converge(ctx context.Context, s *shoalv1.Service, quiet bool) error {
	tty := c.terminal() && !quiet
	last, said := "", ""
	open := false // a terminal's line is written over until it is done
	err := c.api().Converge(ctx, s, func(now client.Convergence) {
		switch {
		case now.Done && tty:
			fmt.Fprintf(c.err, "\r\033[K%s\n", now.Line)
			open = false
		case quiet:
		case now.Done:
			fmt.Fprintln(c.err, now.Line)
		case now.Away != nil:
			if msg := client.Message(now.Away); last != msg {
				last = msg
				fmt.Fprintf(c.err, "%s: %s: waiting\n", s.GetSpec().GetName(), last)
			}
		default:
			show := now.Line
			// A reason, whole, has lines of its own on a terminal.
			if tty && now.Reason != "" && now.Reason != said {
				fmt.Fprintf(c.err, "\r\033[K%s\n", now.Reason)
				said, last = now.Reason, ""
			} else if !tty && now.Reason != "" {
				show += " (" + now.Reason + ")"
			}
			if show == last {
				return
			}
			if last = show; tty {
				fmt.Fprintf(c.err, "\r\033[K%s", clip(show, 79))
				open = true
			} else {
				fmt.Fprintln(c.err, show)
			}
		}
		c.warn(now.Faults)
	})
	if open {
		fmt.Fprintln(c.err)
	}
	if err == nil {
		c.warnOfNotes(ctx, s)
		c.warnOfFindings(ctx, s)
	}
	return err
}

// warn says what nodes can't do for a service or task that is otherwise as wanted.
func (c *cli) warn(faults []*shoalv1.NodeFault) {
	for _, f := range faults {
		fmt.Fprintf(c.err, "warning: %s: %s\n", f.Node, f.Message)
	}
}

func desired(s *shoalv1.Service) int { return client.Desired(s) }

func serviceMode(s *shoalv1.Service) string {
	if len(s.GetSpec().GetAttach()) > 0 {
		return modeAttached
	}
	return cmp.Or(s.GetSpec().GetMode(), spec.ModeReplicated)
}

// image is the program, which stands where Docker shows an image.
func image(t *shoalv1.TaskSpec) string {
	if img := t.GetContainer().GetImage(); img != "" {
		name, _, _ := strings.Cut(img, "@")
		return strings.TrimPrefix(strings.TrimPrefix(name, "docker.io/"), "library/")
	}
	if c := t.GetCommand(); len(c) > 0 {
		return spec.Raw(c[0])
	}
	return ""
}

// kindText tells a container, by its image, from a program of the node.
func kindText(t *shoalv1.TaskSpec) string {
	if o := t.GetOwner(); o != nil {
		return ownerText(o)
	}
	if t.GetContainer().GetImage() == "" {
		return "host task"
	}
	return image(t)
}

// ownerText names the program that a container belongs to, and the container.
func ownerText(o *shoalv1.Owner) string { return spec.Owner{Kind: o.Kind, ID: o.Id}.String() }

func commandText(t *shoalv1.TaskSpec) string { return spec.Raw(strings.Join(t.GetCommand(), " ")) }

// serviceListing is what svc ls and stack services show.
type serviceListing struct {
	listing[*shoalv1.Service]
	c    *cli
	nets names
}

func (c *cli) serviceListing() *serviceListing {
	type service = *shoalv1.Service
	l := &serviceListing{c: c}
	l.listing = listing[service]{
		id:     func(s service) string { return s.Id },
		json:   func(s service) (any, error) { return toServiceJSON(s, l.nets) },
		labels: func(s service) map[string]string { return s.GetSpec().GetLabels() },
		columns: []column[service]{
			{"ID", false, func(s service) string { return s.Id }},
			{"NAME", false, func(s service) string { return s.GetSpec().GetName() }},
			{"REPLICAS", false, func(s service) string {
				out := fmt.Sprintf("%d/%d", s.Running, desired(s))
				if job(s.GetSpec().GetMode()) {
					out += fmt.Sprintf(" (%d/%d completed)", s.Completed, s.ToComplete)
				}
				return out
			}},
			{"NETWORK", false, func(s service) string {
				return strings.Join(each1(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) string { return l.nets.Of(a.Network) }), ",")
			}},
			{"VIRTUAL IP", false, func(s service) string {
				var vips []string
				for _, v := range s.Vips {
					vips = append(vips, v.Addrs...)
				}
				return cmp.Or(strings.Join(vips, ","), "-")
			}},
			{"PORTS", false, func(s service) string { return cmp.Or(portsText(s.Ports), "-") }},
			{"MODE", true, serviceMode},
			{"ENDPOINT MODE", true, func(s service) string { return s.GetSpec().GetEndpointMode() }},
			{"KIND", true, func(s service) string {
				return cmp.Or(strings.Join(s.GetSpec().GetAttach(), ","), kindText(s.GetSpec().GetTask()))
			}},
			{"COMMAND", true, func(s service) string { return commandText(s.GetSpec().GetTask()) }},
		},
		filters: map[string]func(service, string) bool{
			"id":   func(s service, v string) bool { return strings.HasPrefix(s.Id, v) },
			"name": func(s service, v string) bool { return nameMatches(s.GetSpec().GetName(), v) },
			// Docker's mode is of the replicas.
			"mode": func(s service, v string) bool { return serviceMode(s) == v || s.GetSpec().GetEndpointMode() == v },
			"network": func(s service, v string) bool {
				return slices.ContainsFunc(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return l.nets.Of(a.Network) == v || a.Network == v })
			},
		},
		values: map[string][]string{"mode": append(slices.Clone(modes), modeAttached, spec.EndpointModeVIP, spec.EndpointModeDNSRR)},
		fields: map[string]func(service) string{
			"Image": func(s service) string { return image(s.GetSpec().GetTask()) },
		},
	}
	return l
}

// show prints services by name.
func (l *serviceListing) show(cmd *cobra.Command, svcs []*shoalv1.Service) (err error) {
	if _, l.nets, err = l.c.networks(cmd.Context()); err != nil {
		return err
	}
	slices.SortFunc(svcs, func(a, b *shoalv1.Service) int { return strings.Compare(a.GetSpec().GetName(), b.GetSpec().GetName()) })
	return l.print(l.c, cmd, svcs)
}

func (c *cli) svcLs() *cobra.Command {
	l := c.serviceListing()
	cmd := &cobra.Command{Use: "ls", Short: "List services", Aliases: []string{"list"}, Args: exactly(0),
		Example: "  shoal svc ls --filter label=tier=front\n  shoal svc ls --format '{{.Name}} {{.VirtualIP}}'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			svcs, err := c.services(cmd.Context())
			if err != nil {
				return err
			}
			return l.show(cmd, svcs)
		}}
	l.add(c, cmd)
	return cmd
}

func (c *cli) svcPs() *cobra.Command {
	var all bool
	l := c.taskListing()
	cmd := &cobra.Command{Use: "ps SERVICE [SERVICE...]", Short: "List the tasks of services", Args: atLeast(1),
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			svcs, err := c.services(cmd.Context(), args...)
			if err != nil {
				return err
			}
			var tasks []*shoalv1.Task
			for _, a := range args {
				ts, err := c.tasks(cmd.Context(), &shoalv1.ListTasksRequest{Service: a, All: true})
				if err != nil {
					return err
				}
				tasks = append(tasks, ts...)
			}
			if !all && c.output != "json" {
				tasks = recent(tasks)
			}
			if err := l.show(cmd, tasks); err != nil {
				return err
			}
			if l.isTable(c) {
				for _, s := range svcs {
					if l := updateLine(s); l != "" {
						fmt.Fprintln(c.err, l)
					}
					c.warn(s.Faults)
				}
			}
			return nil
		}}
	cmd.Flags().BoolVar(&l.ids, "no-resolve", false, "don't map IDs to names in output")
	cmd.Flags().BoolVarP(&all, "all", "a", false, "show all previous tasks, not only the latest one of each replica")
	l.add(c, cmd)
	return cmd
}

// recent keeps what runs and, per slot, the newest of what has ended.
func recent(in []*shoalv1.Task) []*shoalv1.Task {
	newest := map[string]*shoalv1.Task{}
	key := func(t *shoalv1.Task) string { return t.Service + "." + strconv.Itoa(int(t.Slot)) }
	for _, t := range in {
		if ended(t) && (newest[key(t)] == nil || newest[key(t)].CreatedMs < t.CreatedMs) {
			newest[key(t)] = t
		}
	}
	return slices.DeleteFunc(slices.Clone(in), func(t *shoalv1.Task) bool { return ended(t) && t.GetSpec().GetOwner() == nil && newest[key(t)] != t })
}

// exited is Docker's word for every way in which a task has ended.
const exited = "exited"

// noHealth is Docker's word for the health of a task without a check.
const noHealth = "none"

// taskListing is what ps and svc ps show.
type taskListing struct {
	listing[*shoalv1.Task]
	c     *cli
	ids   bool // nodes by their IDs, not by name
	nodes names
	svcs  names
	nets  names
}

func (c *cli) taskListing() *taskListing {
	type task = *shoalv1.Task
	l := &taskListing{c: c}
	note := func(t task) string {
		if o := t.GetSpec().GetOwner(); o != nil {
			return strings.TrimSuffix("container of "+ownerText(o)+": "+client.Note(t), ": ")
		}
		return client.Note(t)
	}
	l.listing = listing[task]{
		id:     func(t task) string { return t.Id },
		json:   func(t task) (any, error) { return toTaskJSON(t, l.nodes, l.nets) },
		labels: func(t task) map[string]string { return t.GetSpec().GetLabels() },
		columns: []column[task]{
			{"ID", true, func(t task) string { return t.Id }},
			{"NAME", false, func(t task) string { return t.Name }},
			{"NODE", false, func(t task) string {
				if l.ids {
					return cmp.Or(t.Node, "-")
				}
				return cmp.Or(l.nodes[t.Node], "-")
			}},
			{"STATE", false, func(t task) string { return t.GetStatus().GetState() }},
			{"ADDRESS", false, func(t task) string {
				var addrs []string
				for _, a := range t.Attachments {
					addrs = append(addrs, a.Addrs...)
				}
				if of := t.GetSpec().GetNetworkOf(); of != "" {
					return spec.SharedNetwork + of
				}
				return cmp.Or(strings.Join(addrs, ","), "-")
			}},
			{"NOTE", false, func(t task) string {
				if l.whole {
					return note(t)
				}
				return strings.Join(strings.Fields(note(t)), " ")
			}},
			{"PORTS", true, func(t task) string { return cmp.Or(portsText(t.Ports), "-") }},
			{"KIND", true, func(t task) string { return kindText(t.GetSpec()) }},
			{"COMMAND", true, func(t task) string { return commandText(t.GetSpec()) }},
		},
		filters: map[string]func(task, string) bool{
			"id":    func(t task, v string) bool { return strings.HasPrefix(t.Id, v) },
			"name":  func(t task, v string) bool { return nameMatches(t.Name, v) },
			"node":  func(t task, v string) bool { return t.Node == v || l.nodes[t.Node] == v },
			"state": func(t task, v string) bool { return t.GetStatus().GetState() == v },
			"service": func(t task, v string) bool {
				return t.GetService() == v || slices.ContainsFunc(client.ServicesOf(t), func(id string) bool { return id == v || l.svcs[id] == v })
			},
			"network": func(t task, v string) bool {
				return slices.ContainsFunc(t.Attachments, func(a *shoalv1.Attachment) bool { return a.Network == v })
			},
			"desired-state": func(t task, v string) bool { return t.Desired == v },
			"health":        func(t task, v string) bool { return cmp.Or(t.GetStatus().GetHealth(), noHealth) == v },
			"status": func(t task, v string) bool {
				return t.GetStatus().GetState() == v || v == exited && ended(t)
			},
		},
		values: map[string][]string{"health": append(spec.Healths(), noHealth), "state": spec.TaskStates(), "status": append(spec.TaskStates(), exited), "desired-state": {spec.DesiredRunning, spec.DesiredShutdown, spec.DesiredRemove}},
		fields: map[string]func(task) string{
			"Names":     func(t task) string { return t.Name },
			"Status":    dockerStatus,
			"Health":    func(t task) string { return t.GetStatus().GetHealth() },
			"CreatedAt": func(t task) string { return createdAt(t.CreatedMs) },
			"RunningFor": func(t task) string {
				return ago(t.CreatedMs)
			},
			"Image":        func(t task) string { return image(t.GetSpec()) },
			"DesiredState": func(t task) string { return capital(t.Desired) },
			"CurrentState": func(t task) string {
				s := capital(t.GetStatus().GetState())
				if at := t.GetStatus().GetAtMs(); at != 0 {
					s += " " + ago(at)
				}
				return s
			},
			"Error": note,
			"Networks": func(t task) string {
				return strings.Join(each1(t.Attachments, func(a *shoalv1.Attachment) string { return l.nets.Of(a.Network) }), ",")
			},
		},
	}
	return l
}

// show prints tasks: by service, slot, newest first.
func (l *taskListing) show(cmd *cobra.Command, tasks []*shoalv1.Task) error {
	slices.SortFunc(tasks, func(a, b *shoalv1.Task) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot), -cmp.Compare(a.CreatedMs, b.CreatedMs), cmp.Compare(a.Name, b.Name))
	})
	var err error
	if _, l.nodes, err = l.c.nodes(cmd.Context()); err != nil {
		return err
	}
	if l.svcs, err = l.c.serviceNames(cmd.Context()); err != nil {
		return err
	}
	if _, l.nets, err = l.c.networks(cmd.Context()); err != nil {
		return err
	}
	for i, f := range l.want {
		if n, ok := strings.CutPrefix(f, "node="); ok {
			if n == "self" {
				id, err := l.c.self(cmd.Context())
				if err != nil {
					return err
				}
				l.want[i] = "node=" + id
				continue
			}
			if _, _, err := l.c.nodes(cmd.Context(), n); err != nil {
				return err
			}
		}
		if n, ok := strings.CutPrefix(f, "network="); ok {
			nets, _, err := l.c.networks(cmd.Context(), n)
			if err != nil {
				return err
			}
			l.want[i] = "network=" + nets[0].Id
		}
	}
	return l.print(l.c, cmd, tasks)
}

func (c *cli) svcInspect() *cobra.Command {
	var people bool
	cmd := &cobra.Command{Use: "inspect SERVICE [SERVICE...]", Short: "Display detailed information on services", Args: atLeast(1),
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			svcs, err := c.services(cmd.Context(), args...)
			if err != nil {
				return err
			}
			type full struct {
				serviceJSON
				Faults []nodeFault  `json:"faults,omitempty"` // what nodes can't do for it now
				Kernel []nodeKernel `json:"kernel"`           // read from each live node now
			}
			all, nets, err := c.networks(cmd.Context())
			if err != nil {
				return err
			}
			if people {
				for i, s := range svcs {
					if i > 0 {
						fmt.Fprintln(c.out)
					}
					if err := prettyService(c.out, s, nets); err != nil {
						return err
					}
				}
				return nil
			}
			js, err := each(svcs, func(s *shoalv1.Service) (full, error) {
				v, err := toServiceJSON(s, nets)
				if err != nil {
					return full{}, err
				}
				k, err := c.kernel(cmd.Context(), s.Id, nets)
				return full{v, nodeFaults(s.Faults), k}, err
			})
			if err != nil {
				return err
			}
			return inspected(c, cmd, js, func(i int) (object, error) { return dockerService(svcs[i], all) })
		}}
	c.inspectFlags(cmd)
	cmd.Flags().BoolVar(&people, "pretty", false, "print the information in a human friendly format")
	return cmd
}

func (c *cli) svcScale() *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "scale SERVICE=REPLICAS [SERVICE=REPLICAS...]", Short: "Scale services", Args: atLeast(1),
		Example:           "  shoal svc scale web=5\n  shoal svc scale web=0 db=1",
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			type change struct {
				ref string
				n   int32
			}
			var changes []change
			for _, a := range args {
				ref, v, ok := strings.Cut(a, "=")
				n, err := strconv.ParseInt(v, 10, 32)
				if !ok || err != nil || ref == "" {
					return usageError(cmd, fmt.Errorf("%q: want SERVICE=REPLICAS, like web=5", a))
				}
				changes = append(changes, change{ref, int32(n)})
			}
			var scaled []*shoalv1.Service
			for _, ch := range changes {
				svc, err := c.api().UpdateService(cmd.Context(), &shoalv1.UpdateServiceRequest{Ref: ch.ref, Replicas: &ch.n})
				if err != nil {
					return err
				}
				fmt.Fprintf(c.out, "%s scaled to %d\n", ch.ref, ch.n)
				scaled = append(scaled, svc)
			}
			return c.convergeAll(cmd.Context(), scaled, detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

func (c *cli) svcRm() *cobra.Command {
	return &cobra.Command{Use: "rm SERVICE [SERVICE...]", Short: "Remove services", Aliases: []string{"remove"}, Args: atLeast(1),
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.forEach(args, func(ref string) error {
				return c.api().RemoveService(cmd.Context(), ref)
			})
		}}
}
