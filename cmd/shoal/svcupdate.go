package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	shellquote "github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/spec"
)

func (c *cli) svcUpdate() *cobra.Command {
	var replicas int32
	var publishAdd, publishRm, networkAdd, networkRm, envAdd, envRm, labelAdd, labelRm, constraintAdd, constraintRm []string
	var allowFromAdd, allowFromRm, allowToAdd, allowToRm, attachAdd, attachRm []string
	var dnsAdd, dnsRm, hostAdd, hostRm []string
	var taskLabelAdd, taskLabelRm, searchAdd, searchRm, optionAdd, optionRm, exposeAdd, exposeRm, linkAdd, linkRm, aliasAdd, aliasRm, envFile, labelFile []string
	var image, entrypoint string
	var cf containerFlags
	var mountRm, tmpfsRm, groupRm, ulimitRm, sysctlRm, deviceRm []string
	var registryAuthToo, noResolve bool
	var command, hostname, mode, user, dir, stopSignal, vip, logDriver string
	var logOpts []string
	var tty bool
	var grace, restartDelay, restartWindow, listenTimeout time.Duration
	var prefAdd, prefRm []string
	var maxPerNode, maxConcurrent int32
	var restartCondition, onMissing string
	var restartMax int32
	var health healthFlags
	var resources resourceFlags
	var secretAdd, secretRm, configAdd, configRm []string
	var detach, quiet, force, rollback bool
	var policy, back policyFlags
	var balance balanceFlags
	cmd := &cobra.Command{Use: "update SERVICE [-- COMMAND [ARG...]]", Short: "Update a service", Args: atLeast(1),
		Long: `Update changes a running service. Networks, published ports, labels and the number of
replicas change without a restart. Other changes, such as the image, command or
environment, replace the replicas one after the other. Each new replica starts before the
old one stops (--update-order, --update-parallelism).

If a new replica fails or finds no node within --update-monitor, the update pauses and the
remaining old replicas keep running (--update-failure-action). Another update resumes it;
--rollback or 'shoal svc rollback' reverts it.`,
		Example: `  shoal svc update --publish-add 8443:443 --publish-rm 8080 web
  shoal svc update --network-add name=backend,alias=www web
  shoal svc update --env-add LEVEL=debug web
  shoal svc update --update-failure-action rollback --image nginx:1.27 web
  shoal svc update --update-order stop-first --env-add V=2 db    # for a program that can't run twice
  shoal svc update --force web                                   # restart the replicas, and spread them again
  shoal svc update web -- nginx -c /etc/nginx/new.conf -g 'daemon off;'`,
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, f := cmd.Context(), cmd.Flags()
			if rollback {
				given := len(args) > 1
				f.Visit(func(x *pflag.Flag) {
					given = given || cmd.InheritedFlags().Lookup(x.Name) == nil && !slices.Contains([]string{"rollback", "detach", "quiet"}, x.Name)
				})
				if given {
					return usageError(cmd, fmt.Errorf("other flags may not be combined with --rollback"))
				}
				return c.rollback(ctx, args[0], detach, quiet)
			}
			if _, err := spec.ParseLog(logDriver, logOpts); err != nil {
				return usageError(cmd, err)
			}
			svcs, err := c.services(ctx, args[0])
			if err != nil {
				return err
			}
			if err := checkAttachFlags(cmd, svcs[0].GetSpec().GetAttach(), args[1:]); err != nil {
				return usageError(cmd, err)
			}
			edit := client.EditService(svcs[0])
			sp := edit.Spec
			changed := len(args) > 1
			if changed {
				sp.Task.Command = spec.Texts(args[1:])
			}
			set := func(flag string, fn func() error) {
				if f.Changed(flag) && err == nil {
					changed = true
					err = fn()
				}
			}
			set("replicas", func() error { return edit.SetReplicas(replicas) })
			set("max-concurrent", func() error { sp.MaxConcurrent = maxConcurrent; return nil })
			set("replicas-max-per-node", func() error { sp.MaxPerNode = maxPerNode; return nil })
			set("placement-pref-rm", func() error {
				rm, err := spreads(prefRm)
				sp.Spread = client.Without(sp.Spread, rm)
				return err
			})
			set("placement-pref-add", func() error {
				add, err := spreads(prefAdd)
				sp.Spread = client.With(sp.Spread, add)
				return err
			})
			set("restart-condition", func() error { sp.RestartCondition = restartCondition; return nil })
			set("restart-window", func() error { sp.RestartWindowMs = restartWindow.Milliseconds(); return nil })
			set("args", func() error {
				words, err := shellquote.Split(command)
				if err != nil {
					return fmt.Errorf("--args %q: %w", command, err)
				}
				edit.SetArgs(words)
				return nil
			})
			set("image", func() error {
				if sp.Task.Container == nil {
					return fmt.Errorf("service %s runs a program installed on the nodes, not an image: create another service for the image", sp.Name)
				}
				if err := checkImage("svc create", image, nil); err != nil {
					return err
				}
				ct := api.ToContainer(sp.Task.Container)
				ct.Image = image
				if registryAuthToo {
					auth, err := registryAuth(image)
					if err != nil {
						return err
					}
					ct.RegistryAuth = auth
				}
				if !noResolve {
					why, err := c.pin(ctx, svcs[0], &ct)
					if err != nil {
						return err
					}
					if why != "" {
						fmt.Fprintf(c.err, "shoal: %s: can't resolve the tag to a digest, so nodes may run different versions of the image\n", why)
					}
				}
				sp.Task.Container = api.Container(ct)
				return nil
			})
			set("entrypoint", func() error {
				words, err := entrypointWords(entrypoint)
				if err != nil {
					return err
				}
				return edit.Container("--entrypoint", func(ct *spec.Container) { ct.Entrypoint = words })
			})
			add, err2 := cf.container("")
			if err2 != nil {
				return usageError(cmd, err2)
			}
			// Of an image: what its flags say goes into what is there.
			onImage := func(flag string, fn func(ct *spec.Container)) {
				set(flag, func() error { return edit.Container("--"+flag, fn) })
			}
			onImage("cap-add", func(ct *spec.Container) {
				ct.CapDrop, ct.CapAdd = client.Without(ct.CapDrop, add.CapAdd), client.With(ct.CapAdd, add.CapAdd)
			})
			onImage("cap-drop", func(ct *spec.Container) {
				ct.CapAdd, ct.CapDrop = client.Without(ct.CapAdd, add.CapDrop), client.With(ct.CapDrop, add.CapDrop)
			})
			onImage("mount-rm", func(ct *spec.Container) {
				ct.Mounts = slices.DeleteFunc(ct.Mounts, func(m spec.Mount) bool { return slices.ContainsFunc(mountRm, m.At) })
			})
			for _, flag := range []string{"mount-add", "tmpfs-add"} {
				onImage(flag, func(ct *spec.Container) {
					for _, m := range add.Mounts {
						ct.Mounts = append(slices.DeleteFunc(ct.Mounts, func(o spec.Mount) bool { return o.At(m.Target) }), m)
					}
				})
			}
			onImage("tmpfs-rm", func(ct *spec.Container) {
				ct.Mounts = slices.DeleteFunc(ct.Mounts, func(m spec.Mount) bool {
					return m.Type == spec.MountTmpfs && slices.ContainsFunc(tmpfsRm, m.At)
				})
			})
			onImage("group-rm", func(ct *spec.Container) { ct.Groups = client.Without(ct.Groups, groupRm) })
			onImage("group-add", func(ct *spec.Container) { ct.Groups = client.With(ct.Groups, add.Groups) })
			onImage("ulimit-rm", func(ct *spec.Container) { ct.Ulimits = client.WithoutKeys(ct.Ulimits, ulimitRm) })
			onImage("ulimit-add", func(ct *spec.Container) {
				ct.Ulimits = client.WithKeys(ct.Ulimits, add.Ulimits)
			})
			onImage("sysctl-rm", func(ct *spec.Container) {
				for _, k := range sysctlRm {
					delete(ct.Sysctls, k)
				}
			})
			onImage("sysctl-add", func(ct *spec.Container) { ct.Sysctls = client.Merged(ct.Sysctls, add.Sysctls) })
			onImage("device-rm", func(ct *spec.Container) { ct.Devices = client.Without(ct.Devices, deviceRm) })
			onImage("device-add", func(ct *spec.Container) { ct.Devices = client.With(ct.Devices, add.Devices) })
			onImage("read-only", func(ct *spec.Container) { ct.ReadOnly = add.ReadOnly })
			onImage("privileged", func(ct *spec.Container) { ct.Privileged = add.Privileged })
			onImage("init", func(ct *spec.Container) { ct.Init = add.Init })
			onImage("pull", func(ct *spec.Container) { ct.Pull = add.Pull })
			onImage("shm-size", func(ct *spec.Container) { ct.ShmSize = add.ShmSize })
			onImage("security-opt", func(ct *spec.Container) { ct.SecurityOpt = add.SecurityOpt })
			set("user", func() error { sp.Task.User = spec.Text(user); return nil })
			set("workdir", func() error { sp.Task.Dir = spec.Text(dir); return nil })
			// As with Docker: options go with the driver that they are of.
			set("log-driver", func() error { sp.Task.Log = &shoalv1.LogConfig{Driver: logDriver}; return nil })
			set("log-opt", func() error {
				kept, err := spec.ParseLog(sp.Task.Log.GetDriver(), logOpts)
				sp.Task.Log = api.LogConfig(kept)
				return err
			})
			set("tty", func() error { sp.Task.Tty = tty; return nil })
			set("stop-signal", func() error {
				if _, err := spec.ParseSignal(stopSignal); err != nil {
					return fmt.Errorf("--stop-signal: %w", err)
				}
				sp.Task.StopSignal = stopSignal
				return nil
			})
			set("restart-delay", func() error { sp.RestartDelayMs = restartDelay.Milliseconds(); return nil })
			set("listen-timeout", func() (err error) {
				sp.ListenTimeoutMs, err = listenTimeoutMs(listenTimeout)
				return err
			})
			set("restart-max-attempts", func() error { sp.RestartMax = restartMax; return nil })
			set("container-label-rm", func() error {
				for _, k := range taskLabelRm {
					delete(sp.Task.Labels, spec.Text(k))
				}
				return nil
			})
			set("container-label-add", func() error {
				add, err := labels(taskLabelAdd)
				sp.Task.Labels = client.Merged(sp.Task.Labels, add)
				return err
			})
			set("dns-search-rm", func() error { sp.Task.DnsSearch = client.Without(sp.Task.DnsSearch, searchRm); return nil })
			set("dns-search-add", func() error { sp.Task.DnsSearch = client.With(sp.Task.DnsSearch, searchAdd); return nil })
			set("dns-option-rm", func() error { sp.Task.DnsOptions = client.Without(sp.Task.DnsOptions, optionRm); return nil })
			set("dns-option-add", func() error { sp.Task.DnsOptions = client.With(sp.Task.DnsOptions, optionAdd); return nil })
			set("expose-rm", func() error { sp.Task.Expose = client.Without(sp.Task.Expose, exposeRm); return nil })
			set("expose-add", func() error { sp.Task.Expose = client.With(sp.Task.Expose, exposeAdd); return nil })
			set("link-rm", func() error {
				edit.RemoveLinks(linkRm)
				return nil
			})
			set("link-add", func() error {
				// Only the new ones bring variables.
				t := &shoalv1.TaskSpec{Links: linkAdd}
				if err := c.api().Link(ctx, t, sp.Name, sp.Networks); err != nil {
					return err
				}
				sp.Task.Links = client.With(sp.Task.Links, t.Links)
				edit.SetEnv(t.Env)
				return nil
			})
			set("network-alias-rm", func() error { edit.RemoveAliases(aliasRm); return nil })
			set("hostname", func() error { sp.Task.Hostname = hostname; return nil })
			set("endpoint-mode", func() error { sp.EndpointMode = mode; return nil })
			set("stop-grace-period", func() error { sp.Task.StopGraceMs = graceMs(grace); return nil })
			set("env-rm", func() error { sp.Task.Env = client.WithoutKeys(sp.Task.Env, spec.Texts(envRm)); return nil })
			set("env-file", func() error {
				tf := taskFlags{envFile: envFile}
				t, err := tf.spec(nil)
				edit.SetEnv(t.GetEnv())
				return err
			})
			set("env-add", func() error {
				tf := taskFlags{env: envAdd}
				t, err := tf.spec(nil)
				edit.SetEnv(t.GetEnv())
				return err
			})
			set("label-rm", func() error {
				for _, k := range labelRm {
					delete(sp.Labels, spec.Text(k))
				}
				return nil
			})
			set("label-add", func() error {
				add, err := labels(labelAdd)
				sp.Labels = client.Merged(sp.Labels, add)
				return err
			})
			set("label-file", func() error {
				lines, err := fileLines("--label-file", labelFile)
				if err != nil {
					return err
				}
				add, err := labels(lines)
				sp.Labels = client.Merged(sp.Labels, add)
				return err
			})
			set("attach-rm", func() error { sp.Attach = client.Without(sp.GetAttach(), attachRm); return nil })
			set("attach-add", func() error { sp.Attach = client.With(sp.GetAttach(), attachAdd); return nil })
			set("allow-from-rm", func() error { sp.AllowFrom = client.WithoutAllows(sp.AllowFrom, allowFromRm); return nil })
			set("allow-from-add", func() error { sp.AllowFrom = client.WithAllows(sp.AllowFrom, allowFromAdd); return nil })
			set("allow-to-rm", func() error { sp.AllowTo = client.WithoutAllows(sp.AllowTo, allowToRm); return nil })
			set("allow-to-add", func() error { sp.AllowTo = client.WithAllows(sp.AllowTo, allowToAdd); return nil })
			set("constraint-rm", func() error { sp.Constraints = client.Without(sp.Constraints, constraintRm); return nil })
			set("constraint-add", func() error { sp.Constraints = client.With(sp.Constraints, constraintAdd); return nil })
			set("dns-rm", func() error { sp.Task.Dns = client.Without(sp.Task.Dns, dnsRm); return nil })
			set("dns-add", func() error { sp.Task.Dns = client.With(sp.Task.Dns, dnsAdd); return nil })
			set("host-rm", func() error { sp.Task.ExtraHosts = client.WithoutHosts(sp.Task.ExtraHosts, hostRm); return nil })
			set("host-add", func() error { sp.Task.ExtraHosts = client.With(sp.Task.ExtraHosts, hostAdd); return nil })
			set("network-rm", func() error {
				for _, n := range networkRm {
					nets, _, err := c.networks(ctx, n)
					if err != nil {
						return err
					}
					sp.Networks = slices.DeleteFunc(sp.Networks, func(a *shoalv1.NetworkAttachment) bool { return a.Network == nets[0].Id })
				}
				return nil
			})
			set("network-add", func() error {
				tf := taskFlags{networks: networkAdd}
				add, err := tf.attachments()
				sp.Networks = append(sp.Networks, add...)
				return err
			})
			set("network-alias-add", func() error { edit.AddAliases(aliasAdd); return nil })
			set("vip", func() error {
				if len(sp.Networks) > 0 {
					sp.Networks[0].Addrs = []string{vip}
				}
				return nil
			})
			set("publish-rm", func() error { return edit.RemovePorts(publishRm) })
			set("publish-add", func() error {
				add, err := client.ParsePublishes(publishAdd, spec.PortIngress)
				sp.Ports = client.WithPorts(sp.Ports, api.Ports(add))
				return err
			})
			if err == nil {
				was := sp.Task.Health
				sp.Task.Health, err = health.apply(was)
				changed = changed || !proto.Equal(was, sp.Task.Health)
			}
			set("secret-rm", func() error { sp.Task.Secrets = client.WithoutBlobs(sp.Task.Secrets, secretRm); return nil })
			set("secret-add", func() error {
				add, err := blobRefs(spec.KindSecret, secretAdd)
				sp.Task.Secrets = append(sp.Task.Secrets, add...)
				return err
			})
			set("config-rm", func() error { sp.Task.Configs = client.WithoutBlobs(sp.Task.Configs, configRm); return nil })
			set("config-add", func() error {
				add, err := blobRefs(spec.KindConfig, configAdd)
				sp.Task.Configs = append(sp.Task.Configs, add...)
				return err
			})
			if err == nil {
				was := api.ToResources(sp.Task.Resources)
				now, rerr := resources.apply(was)
				sp.Task.Resources, err = api.Resources(now), rerr
				changed = changed || now != was
			}
			if err != nil {
				return usageError(cmd, err)
			}
			if balance.given() {
				if sp.Balance, err = balance.apply(sp.Balance); err != nil {
					return usageError(cmd, err)
				}
				changed = true
			}
			if f.Changed("on-missing-volume") {
				if sp.OnMissingVolume, err = spec.ParseOnMissingVolume(onMissing); err != nil {
					return usageError(cmd, err)
				}
				changed = true
			}
			if policy.given() || back.given() {
				sp.Update, sp.Rollback = policy.apply(sp.Update, sp.Task), back.apply(sp.Rollback, sp.Task)
				changed = true
			}
			if force {
				sp.ForceUpdate++
				changed = true
			}
			if len(sp.Networks) == 0 {
				return fmt.Errorf("service %s would be on no network: add another with --network-add", sp.Name)
			}
			if !changed {
				return usageError(cmd, errNoChange)
			}
			updated, err := c.api().UpdateService(ctx, edit.Request())
			if err != nil {
				return err
			}
			fmt.Fprintln(c.out, sp.Name)
			if f.Changed("on-missing-volume") {
				c.warnOfVolumes(ctx, updated)
			}
			if updated.GetUpdateStatus().GetState() == spec.Updating && sp.Update.GetOrder() != spec.StopFirst &&
				slices.ContainsFunc(sp.Ports, func(p *shoalv1.Port) bool { return p.Mode == spec.PortHost }) {
				fmt.Fprintf(c.err, "shoal: service %s publishes ports with mode=host: if the port is free on no other node, a replica is stopped before its replacement starts\n", sp.Name)
			}
			if detach {
				return nil
			}
			return c.converge(ctx, updated, quiet)
		}}
	f := cmd.Flags()
	cf.addUpdate(f)
	policy.add(cmd, "update")
	back.add(cmd, "rollback")
	balance.add(cmd)
	addOnMissingVolume(cmd, &onMissing)
	f.StringArrayVar(&attachAdd, "attach-add", nil, "add a selector of attached containers, label=KEY or label=KEY=VALUE (repeatable)")
	f.StringArrayVar(&attachRm, "attach-rm", nil, "remove a selector of attached containers (repeatable)")
	f.BoolVar(&force, "force", false, "force update even if no changes require it")
	f.BoolVar(&rollback, "rollback", false, "rollback to the previous specification")
	for _, l := range []struct {
		to         *[]string
		name, what string
	}{{&mountRm, "mount-rm", "remove a mount by its target"}, {&tmpfsRm, "tmpfs-rm", "remove a tmpfs mount by its target"}, {&groupRm, "group-rm", "remove a supplementary group of the user"},
		{&ulimitRm, "ulimit-rm", "remove a ulimit by its name"}, {&sysctlRm, "sysctl-rm", "remove a sysctl by its name"}, {&deviceRm, "device-rm", "remove a device"}} {
		f.StringArrayVar(l.to, l.name, nil, l.what+" (repeatable)")
	}
	f.StringVar(&image, "image", "", "service image")
	f.StringVar(&entrypoint, "entrypoint", "", "overwrite the image's entrypoint with this command line")
	f.BoolVar(&registryAuthToo, "with-registry-auth", false, "send registry authentication details to the nodes")
	f.BoolVar(&noResolve, "no-resolve-image", false, "don't query the registry to pin the image to its current digest")
	f.Int32Var(&replicas, "replicas", 0, "number of tasks")
	f.StringVar(&command, "args", "", "service command arguments, quoted as in a shell")
	f.StringVarP(&user, "user", "u", "", "user name or UID, and optionally group: NAME[:GROUP]")
	f.StringVarP(&dir, "workdir", "w", "", "working directory of the command")
	f.StringVar(&logDriver, "log-driver", "", logDriverHelp)
	f.StringArrayVar(&logOpts, "log-opt", nil, logOptHelp+"; replaces all earlier options")
	f.BoolVarP(&tty, "tty", "t", false, "allocate a pseudo-terminal for each replica")
	f.StringVar(&stopSignal, "stop-signal", "", "signal to stop the task")
	f.StringArrayVar(&prefAdd, "placement-pref-add", nil, placementPrefHelp)
	f.StringArrayVar(&prefRm, "placement-pref-rm", nil, "remove a placement preference, spread=node.labels.KEY")
	f.Int32Var(&maxConcurrent, "max-concurrent", 0, "number of job tasks to run concurrently (0: all)")
	f.Int32Var(&maxPerNode, "replicas-max-per-node", 0, "maximum number of tasks per node (0: no limit)")
	f.StringVar(&restartCondition, "restart-condition", "", restartConditionHelp)
	f.DurationVar(&restartWindow, "restart-window", 0, restartWindowHelp)
	completeConditions(cmd)
	f.DurationVar(&restartDelay, "restart-delay", 0, "delay before the first restart; doubles with each restart, up to 30s")
	f.DurationVar(&listenTimeout, "listen-timeout", 0, listenTimeoutHelp)
	f.Int32Var(&restartMax, "restart-max-attempts", 0, "maximum number of restarts before giving up (0: no limit)")
	f.StringVar(&vip, "vip", "", "virtual IP on the first network")
	f.StringArrayVar(&envFile, "env-file", nil, "add or update environment variables, read from a file")
	f.StringArrayVar(&labelFile, "label-file", nil, "add or update labels, read from a file")
	f.StringArrayVar(&taskLabelAdd, "container-label-add", nil, "add or update a label of the tasks, KEY=VALUE")
	f.StringArrayVar(&taskLabelRm, "container-label-rm", nil, "remove a label of the tasks by its key")
	f.StringSliceVar(&searchAdd, "dns-search-add", nil, "add or update a DNS search domain")
	f.StringSliceVar(&searchRm, "dns-search-rm", nil, "remove a DNS search domain")
	f.StringSliceVar(&optionAdd, "dns-option-add", nil, "add or update a DNS option")
	f.StringSliceVar(&optionRm, "dns-option-rm", nil, "remove a DNS option")
	f.StringSliceVar(&exposeAdd, "expose-add", nil, "expose an additional port to linked tasks, PORT[/PROTOCOL]")
	f.StringSliceVar(&exposeRm, "expose-rm", nil, "stop exposing a port to linked tasks")
	f.StringArrayVar(&linkAdd, "link-add", nil, "add a link to a task or service, NAME:ALIAS")
	f.StringArrayVar(&linkRm, "link-rm", nil, "remove a link by its alias")
	f.StringSliceVar(&aliasAdd, "network-alias-add", nil, "add an alias on every network of the service")
	f.StringSliceVar(&aliasRm, "network-alias-rm", nil, "remove an alias from every network of the service")
	f.StringVar(&hostname, "hostname", "", "host name of the tasks")
	f.StringVar(&mode, "endpoint-mode", "", "endpoint mode: vip or dnsrr")
	f.DurationVar(&grace, "stop-grace-period", 0, "time to wait before force killing a task")
	f.StringArrayVar(&publishAdd, "publish-add", nil, "add or update a published port, as in 'svc create --publish'")
	f.StringArrayVar(&publishRm, "publish-rm", nil, "remove a published port: TARGET, PUBLISHED:TARGET or PUBLISHED")
	f.StringArrayVar(&networkAdd, "network-add", nil, "add a network, as in 'svc create --network'")
	f.StringArrayVar(&networkRm, "network-rm", nil, "remove a network")
	f.StringArrayVar(&envAdd, "env-add", nil, "add or update an environment variable, KEY=VALUE")
	f.StringArrayVar(&envRm, "env-rm", nil, "remove an environment variable by its key")
	f.StringArrayVar(&labelAdd, "label-add", nil, "add or update a label, KEY=VALUE (repeatable)")
	f.StringArrayVar(&labelRm, "label-rm", nil, "remove a label by its key (repeatable)")
	f.StringArrayVar(&allowFromAdd, "allow-from-add", nil, "let a SERVICE, NETWORK or CIDR[:PORT] connect to the service (repeatable)")
	f.StringArrayVar(&allowFromRm, "allow-from-rm", nil, "remove a rule of --allow-from; without its last rule nobody can connect, until the rule none is removed as well")
	f.StringArrayVar(&allowToAdd, "allow-to-add", nil, "let the service's tasks connect to a SERVICE, NETWORK or CIDR[:PORT] (repeatable)")
	f.StringArrayVar(&allowToRm, "allow-to-rm", nil, "remove a rule of --allow-to, as in --allow-from-rm")
	f.StringArrayVar(&constraintAdd, "constraint-add", nil, "add or update a placement constraint")
	f.StringArrayVar(&constraintRm, "constraint-rm", nil, "remove a placement constraint")
	f.StringArrayVar(&dnsAdd, "dns-add", nil, "add or update a custom DNS server")
	f.StringArrayVar(&dnsRm, "dns-rm", nil, "remove a custom DNS server")
	f.StringArrayVar(&hostAdd, "host-add", nil, "add a custom host-to-IP mapping, NAME:ADDRESS")
	f.StringArrayVar(&hostRm, "host-rm", nil, "remove a custom host-to-IP mapping: NAME:ADDRESS, or NAME for all of its addresses")
	health.add(f)
	resources.add(f, true)
	f.StringArrayVar(&secretAdd, "secret-add", nil, "add or update a secret, as in 'svc create --secret' (repeatable)")
	f.StringArrayVar(&secretRm, "secret-rm", nil, "remove a secret by its name (repeatable)")
	f.StringArrayVar(&configAdd, "config-add", nil, "add or update a config, as in 'svc create --config' (repeatable)")
	f.StringArrayVar(&configRm, "config-rm", nil, "remove a config by its name (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("secret-add", c.completeBlobs(spec.KindSecret))
	_ = cmd.RegisterFlagCompletionFunc("config-add", c.completeBlobs(spec.KindConfig))
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	_ = cmd.RegisterFlagCompletionFunc("endpoint-mode", cobra.FixedCompletions([]string{"vip", "dnsrr"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("network-add", c.complete(c.networkNames))
	of := func(list func(*shoalv1.Service) []string) cobra.CompletionFunc {
		return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			svcs, err := c.services(cmd.Context(), args[0])
			if err != nil {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return list(svcs[0]), cobra.ShellCompDirectiveNoFileComp
		}
	}
	_ = cmd.RegisterFlagCompletionFunc("publish-rm", of(func(s *shoalv1.Service) []string {
		return each1(s.Ports, func(p *shoalv1.Port) string {
			if p.Protocol == spec.TCP {
				return fmt.Sprint(p.Target)
			}
			return fmt.Sprintf("%d/%s", p.Target, p.Protocol)
		})
	}))
	_ = cmd.RegisterFlagCompletionFunc("network-rm", of(func(s *shoalv1.Service) []string {
		_, nets, _ := c.networks(cmd.Context())
		return each1(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) string { return nets.Of(a.Network) })
	}))
	_ = cmd.RegisterFlagCompletionFunc("env-rm", of(func(s *shoalv1.Service) []string { return each1(s.GetSpec().GetTask().GetEnv(), client.Key) }))
	_ = cmd.RegisterFlagCompletionFunc("label-rm", of(func(s *shoalv1.Service) []string { return slices.Sorted(maps.Keys(s.GetSpec().GetLabels())) }))
	_ = cmd.RegisterFlagCompletionFunc("allow-from-rm", of(func(s *shoalv1.Service) []string { return s.GetSpec().GetAllowFrom() }))
	_ = cmd.RegisterFlagCompletionFunc("allow-to-rm", of(func(s *shoalv1.Service) []string { return s.GetSpec().GetAllowTo() }))
	_ = cmd.RegisterFlagCompletionFunc("constraint-rm", of(func(s *shoalv1.Service) []string { return s.GetSpec().GetConstraints() }))
	return cmd
}
