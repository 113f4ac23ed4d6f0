package stack

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// service is a service in the words in which 'docker stack' posts it: in the same order, and
// with the same things left out, so that either finds what the other made unchanged.
func (f *File) service(stack string, s types.ServiceConfig) (out Service, err error) {
	located := func(err error) error { return f.located(s.Name, err) }
	unnamed := s.Image == "" && s.Build != nil
	if unnamed {
		s.Image = builtName(stack, s.Name)
	}
	if s.Image == "" && !hasBackends(s) {
		return out, located(errors.New("it has no image: name one with 'image:'"))
	}
	d := types.DeployConfig{}
	if s.Deploy != nil {
		d = *s.Deploy
	}
	if s.Image == "" && d.Replicas == nil && s.Scale == nil {
		d.Replicas = new(0) // it has only backends
	}
	c := &swarm.ContainerSpec{Image: tagged(s.Image), Command: s.Entrypoint, Args: s.Command, Hostname: s.Hostname, Labels: stackLabels(stack, s.Labels), Dir: s.WorkingDir, User: s.User, Groups: s.GroupAdd,
		StopGracePeriod: duration(s.StopGracePeriod), StopSignal: s.StopSignal, TTY: s.Tty, OpenStdin: s.StdinOpen, ReadOnly: s.ReadOnly, Privileges: &swarm.Privileges{},
		Isolation: container.Isolation(s.Isolation), Init: s.Init, Sysctls: s.Sysctls, OomScoreAdj: s.OomScoreAdj}
	c.CapabilityAdd, c.CapabilityDrop = capabilities(s.CapAdd, s.CapDrop)
	out.Spec = swarm.ServiceSpec{Annotations: swarm.Annotations{Name: f.serviceName(stack, s.Name), Labels: stackLabels(stack, d.Labels)}}
	out.Spec.Labels[LabelImage] = s.Image
	if links := externalLinks(s); len(links) > 0 {
		out.Spec.Labels[labelLinks] = strings.Join(links, " ")
	}
	t := &out.Spec.TaskTemplate
	t.ContainerSpec = c
	t.Networks, _ = f.attachments(stack, s) // Load has reported the warnings
	c.Env, c.Hosts = f.literalVariables(variables(s)), f.hosts(s)
	if s.Logging != nil {
		t.LogDriver = &swarm.Driver{Name: s.Logging.Driver, Options: s.Logging.Options}
	}
	t.Placement = &swarm.Placement{Constraints: d.Placement.Constraints, MaxReplicas: d.Placement.MaxReplicas}
	for _, p := range d.Placement.Preferences {
		t.Placement.Preferences = append(t.Placement.Preferences, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: p.Spread}})
	}
	out.Spec.UpdateConfig, out.Spec.RollbackConfig = policy(d.UpdateConfig), policy(d.RollbackConfig)
	own := ownSource{ServiceConfig: s, file: f, stack: stack}
	for _, step := range []func() error{
		func() (err error) { out.Spec.Mode, err = mode(scheduledMode(d), s.Scale); return err },
		func() (err error) { t.Resources, err = f.resources(s.Name, d.Resources); return err },
		func() (err error) { t.RestartPolicy, err = restart(s.Restart, d.RestartPolicy); return err },
		func() (err error) { c.DNSConfig, err = resolvers(s); return err },
		func() (err error) { c.Healthcheck, err = health(s.HealthCheck); return err },
		func() (err error) { c.Mounts, err = f.mounts(stack, s); return err },
		func() (err error) {
			out.Spec.EndpointSpec, own.addrs, err = endpoint(d.EndpointMode, s.Ports)
			return err
		},
		func() (err error) { own.settings, err = f.containerSettings(s); return err },
		func() error { return f.refs(stack, s, c) },
		func() error { return checkObeyed(out.Spec) },
		func() error { return own.set(&spec.ServiceSpec{}) },
		func() (err error) { out.Canary, err = own.canary(); return err },
	} {
		if err := step(); err != nil {
			return out, located(err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Ulimits)) {
		u := s.Ulimits[name]
		soft, hard := int64(u.Soft), int64(u.Hard)
		if u.Single != 0 {
			soft, hard = int64(u.Single), int64(u.Single)
		}
		c.Ulimits = append(c.Ulimits, &container.Ulimit{Name: name, Soft: soft, Hard: hard})
	}
	out.Own = func(to *spec.ServiceSpec) { _ = own.set(to) } // the last step has found no error
	out.chosen, out.macs = f.chosenAddresses(stack, s), f.chosenMACs(stack, s)
	out.platform, out.pull, out.onlyBuilt = s.Platform, resolvePolicy(s), s.PullPolicy == types.PullPolicyBuild
	out.namesPause = namesPause(d)
	if unnamed {
		out.pull, out.unnamed = spec.PullNever, true // a registry's image of that name would be a stranger's
	}
	out.key = s.Name
	out.Place, out.tie = f.sources.Place("services", s.Name), f.tie(s, nil)
	if f.compose && out.tie != "" {
		out.anchor = f.anchorOf(s)
	}
	return out, nil
}

// located adds to an error about a service of the files its name, and the line of its key. It returns nil for nil.
func (f *File) located(service string, err error) error {
	if err == nil {
		return nil
	}
	path := []string{"services", service}
	var a *at
	if errors.As(err, &a) {
		path = append(append(path, strings.Split(a.key, ".")...), a.item)
	}
	return fmt.Errorf("%s: service %s: %w", f.sources.Place(path...), service, err)
}

// tagged is an image's name with its tag, as Docker's command posts it. One that is wrong stays
// as it is: who checks the service says so.
func tagged(image string) string {
	ref, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.FamiliarString(reference.TagNameOnly(ref))
}

func duration(d *types.Duration) *time.Duration {
	if d == nil {
		return nil
	}
	v := time.Duration(*d)
	return &v
}

// capabilities are sorted, and in the kernel's spelling. What is added is not dropped.
func capabilities(add, drop []string) (adds, drops []string) {
	list := func(in []string) (out []string) {
		for _, c := range in {
			c = strings.ToUpper(strings.TrimSpace(c))
			if c != "ALL" && !strings.HasPrefix(c, "CAP_") {
				c = "CAP_" + c
			}
			out = append(out, c)
		}
		if slices.Contains(out, "ALL") {
			return []string{"ALL"}
		}
		slices.Sort(out)
		return slices.Compact(out)
	}
	adds = list(add)
	return adds, slices.DeleteFunc(list(drop), func(c string) bool { return slices.Contains(adds, c) })
}

func mode(d types.DeployConfig, scale *int) (out swarm.ServiceMode, err error) {
	var n *uint64
	if d.Replicas == nil {
		d.Replicas = scale
	}
	if d.Replicas != nil {
		if *d.Replicas < 0 {
			return out, wrong("deploy.replicas", "%d replicas: use 0 or more", *d.Replicas)
		}
		v := uint64(*d.Replicas)
		n = &v
	}
	switch d.Mode {
	case spec.ModeGlobal, spec.ModeGlobalJob:
		if n != nil {
			return out, wrong("deploy.replicas", "replicas can only be used with mode %s or %s", spec.ModeReplicated, spec.ModeReplicatedJob)
		}
		if d.Mode == spec.ModeGlobal {
			out.Global = &swarm.GlobalService{}
		} else {
			out.GlobalJob = &swarm.GlobalJob{}
		}
	case spec.ModeReplicatedJob:
		out.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: n, TotalCompletions: n}
	case spec.ModeReplicated, "":
		out.Replicated = &swarm.ReplicatedService{Replicas: n}
	default:
		return out, wrong("deploy.mode", "mode %q: use %s, %s, %s or %s", d.Mode, spec.ModeReplicated, spec.ModeGlobal, spec.ModeReplicatedJob, spec.ModeGlobalJob)
	}
	return out, nil
}

func policy(u *types.UpdateConfig) *swarm.UpdateConfig {
	if u == nil {
		return nil
	}
	out := &swarm.UpdateConfig{Parallelism: 1, Delay: time.Duration(u.Delay), FailureAction: swarm.FailureAction(u.FailureAction), Monitor: time.Duration(u.Monitor), MaxFailureRatio: u.MaxFailureRatio, Order: swarm.UpdateOrder(u.Order)}
	if u.Parallelism != nil {
		out.Parallelism = *u.Parallelism
	}
	return out
}

func (f *File) resources(service string, r types.Resources) (*swarm.ResourceRequirements, error) {
	out := &swarm.ResourceRequirements{}
	nano := func(key string) int64 { // of the number that was written: the type of Compose has too few digits
		text, _ := reader.Get(f.model, "services", service, "deploy", "resources", key, "cpus").(string)
		v, _ := strconv.ParseFloat(text, 64)
		return int64(math.Round(v * 1e9))
	}
	if l := r.Limits; l != nil {
		out.Limits = &swarm.Limit{NanoCPUs: nano("limits"), MemoryBytes: int64(l.MemoryBytes), Pids: l.Pids}
	}
	if v := r.Reservations; v != nil {
		if len(v.GenericResources) > 0 {
			return nil, wrong("deploy.resources.reservations.generic_resources", "generic resources are not supported: reserve CPUs and memory")
		}
		if len(v.Devices) > 0 {
			return nil, wrong("deploy.resources.reservations.devices", "reserving devices is not supported: use devices, and placement constraints for the nodes that have them")
		}
		out.Reservations = &swarm.Resources{NanoCPUs: nano("reservations"), MemoryBytes: int64(v.MemoryBytes)}
	}
	return out, nil
}

// restart prefers what deploy says. What is said in the way of single containers counts
// otherwise.
func restart(single string, r *types.RestartPolicy) (*swarm.RestartPolicy, error) {
	if r == nil {
		return singleRestart(single)
	}
	out := &swarm.RestartPolicy{Condition: swarm.RestartPolicyCondition(r.Condition), Delay: duration(r.Delay), MaxAttempts: r.MaxAttempts, Window: duration(r.Window)}
	if other, _ := singleRestart(single); r.Condition == "" && other != nil && other.Condition != swarm.RestartPolicyConditionAny {
		out.Condition, out.MaxAttempts = other.Condition, cmp.Or(out.MaxAttempts, other.MaxAttempts)
	}
	return out, nil
}

// singleRestart returns the policy of the key restart, or nil without that key.
func singleRestart(single string) (*swarm.RestartPolicy, error) {
	name, most, limited := strings.Cut(single, ":")
	out := &swarm.RestartPolicy{}
	switch name {
	case "":
		return nil, nil
	case types.RestartPolicyNo:
		out.Condition = swarm.RestartPolicyConditionNone
	case types.RestartPolicyAlways, types.RestartPolicyUnlessStopped:
		out.Condition = swarm.RestartPolicyConditionAny
	case types.RestartPolicyOnFailure:
		out.Condition = swarm.RestartPolicyConditionOnFailure
	default:
		return nil, wrong("restart", "restart policy %q: use always, unless-stopped, on-failure or no", single)
	}
	if limited {
		n, err := strconv.ParseUint(most, 10, 31)
		if err != nil {
			return nil, wrong("restart", "restart policy %q: want a number of attempts after the colon", single)
		}
		if n > 0 {
			out.MaxAttempts = &n
		}
	}
	return out, nil
}

// attachments returns the networks of a service, and warnings if these differ from those on a swarm.
func (f *File) attachments(stack string, s types.ServiceConfig) (out []swarm.NetworkAttachmentConfig, _ []string) {
	made := map[string]types.NetworkConfig{} // by the stack
	on := s.Networks
	if len(on) == 0 {
		on = map[string]*types.ServiceNetworkConfig{defaultNetwork: nil}
	}
	for key, n := range on {
		of := f.Project.Networks[key]
		a := swarm.NetworkAttachmentConfig{Target: scoped(stack, key, of.Name, bool(of.External))}
		if !of.External {
			made[a.Target] = of
		}
		if n != nil {
			a.Aliases, a.DriverOpts = slices.Clone(n.Aliases), n.DriverOpts
		}
		if known(a.Target) {
			a.Aliases = append(a.Aliases, s.Name)
		}
		out = append(out, a)
	}
	slices.SortFunc(out, func(a, b swarm.NetworkAttachmentConfig) int { return cmp.Compare(a.Target, b.Target) })
	f.byPriority(stack, s, out)
	return docker.FitAttachments(out, len(s.Ports) > 0, func(name string) (exists, onLAN bool) {
		n, exists := made[name]
		return exists, spec.OnLAN(n.Driver)
	})
}

// variables returns a service's environment, sorted.
func variables(s types.ServiceConfig) (out []string) {
	for k, v := range s.Environment {
		if v == nil {
			out = append(out, k)
		} else {
			out = append(out, k+"="+*v)
		}
	}
	slices.Sort(out)
	return out
}

// hosts returns the extra hosts in the order of the file, which the type of Compose has lost.
func (f *File) hosts(s types.ServiceConfig) (out []string) {
	list, _ := reader.Get(f.model, "services", s.Name, "extra_hosts").([]any)
	for _, h := range list {
		name, addr, _ := strings.Cut(fmt.Sprint(h), ":")
		out = append(out, addr+" "+name)
	}
	return out
}

func resolvers(s types.ServiceConfig) (*swarm.DNSConfig, error) {
	if len(s.DNS)+len(s.DNSSearch)+len(s.DNSOpts) == 0 {
		return nil, nil
	}
	out := &swarm.DNSConfig{Search: s.DNSSearch, Options: s.DNSOpts}
	for _, a := range s.DNS {
		addr, err := netip.ParseAddr(a)
		if err != nil {
			return nil, wrong("dns", "%q is no address", a)
		}
		out.Nameservers = append(out.Nameservers, addr)
	}
	return out, nil
}

func health(h *types.HealthCheckConfig) (*container.HealthConfig, error) {
	if h == nil {
		return nil, nil
	}
	if h.Disable {
		if len(h.Test) > 0 {
			return nil, wrong("healthcheck", "test and disable can't be set at the same time")
		}
		return &container.HealthConfig{Test: []string{"NONE"}}, nil
	}
	value := func(d *types.Duration) time.Duration {
		if d == nil {
			return 0
		}
		return time.Duration(*d)
	}
	out := &container.HealthConfig{Test: h.Test, Timeout: value(h.Timeout), Interval: value(h.Interval), StartPeriod: value(h.StartPeriod), StartInterval: value(h.StartInterval)}
	if h.Retries != nil {
		out.Retries = int(min(*h.Retries, 1<<30))
	}
	return out, nil
}

func (f *File) mounts(stack string, s types.ServiceConfig) (out []mount.Mount, err error) {
	for _, v := range s.Volumes {
		m := mount.Mount{Type: mount.Type(cmp.Or(v.Type, "volume")), Source: v.Source, Target: v.Target, ReadOnly: v.ReadOnly, Consistency: mount.Consistency(v.Consistency)}
		switch m.Type {
		case mount.TypeVolume:
			if v.Source == "" {
				break
			}
			of, defined := f.Project.Volumes[v.Source]
			if !defined {
				return nil, wrongItem("volumes", v.Target, "volume %s is not defined: add it under the top-level volumes, or begin a path with ./ or /", v.Source)
			}
			m.Source, m.VolumeOptions = scoped(stack, v.Source, of.Name, bool(of.External)), &mount.VolumeOptions{}
			if v.Volume != nil {
				m.VolumeOptions.NoCopy, m.VolumeOptions.Subpath = v.Volume.NoCopy, v.Volume.Subpath
			}
			if of.External {
				break
			}
			m.VolumeOptions.Labels = stackLabels(stack, of.Labels)
			if of.Driver != "" || of.DriverOpts != nil {
				m.VolumeOptions.DriverConfig = &mount.Driver{Name: of.Driver, Options: of.DriverOpts}
			}
		case mount.TypeBind:
			m.BindOptions = bindOptions(v)
		case mount.TypeTmpfs:
			if v.Tmpfs != nil {
				m.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: int64(v.Tmpfs.Size), Mode: os.FileMode(v.Tmpfs.Mode)}
			}
		default:
			return nil, wrongItem("volumes", v.Target, "mounts of type %s are not supported: use bind, volume or tmpfs", m.Type)
		}
		out = append(out, m)
	}
	return out, nil
}

func endpoint(mode string, ports []types.ServicePortConfig) (*swarm.EndpointSpec, map[swarm.PortConfig]netip.Addr, error) {
	out, addrs := &swarm.EndpointSpec{Mode: swarm.ResolutionMode(strings.ToLower(mode))}, map[swarm.PortConfig]netip.Addr{}
	for _, p := range ports {
		c := swarm.PortConfig{Protocol: network.IPProtocol(strings.ToLower(p.Protocol)), TargetPort: p.Target, PublishMode: swarm.PortConfigPublishMode(p.Mode)}
		if p.Published != "" {
			n, err := strconv.ParseUint(p.Published, 10, 16)
			if err != nil {
				return nil, nil, wrongItem("ports", p.Published, "published port %q: use a number up to 65535", p.Published)
			}
			c.PublishedPort = uint32(n)
		}
		if p.HostIP != "" {
			a, err := spec.ParseAddr(p.HostIP)
			if err != nil {
				return nil, nil, wrongItem("ports", p.HostIP, "%q is no address", p.HostIP)
			}
			if !a.IsUnspecified() {
				addrs[c] = a
			} else if !addrs[c].IsValid() && slices.Contains(out.Ports, c) {
				continue // 0.0.0.0 and :: are one
			}
		}
		out.Ports = append(out.Ports, c)
	}
	slices.SortFunc(out.Ports, swarm.PortConfig.Compare)
	return out, addrs, nil
}

// refs are the secrets and configs that a service has.
func (f *File) refs(stack string, s types.ServiceConfig, c *swarm.ContainerSpec) error {
	for _, r := range s.Secrets {
		of, defined := f.Project.Secrets[r.Source]
		if !defined {
			return wrongItem("secrets", r.Source, "secret %s is not defined: add it under the top-level secrets", r.Source)
		}
		t := target(types.FileReferenceConfig(r))
		c.Secrets = append(c.Secrets, &swarm.SecretReference{File: &t, SecretName: scoped(stack, r.Source, of.Name, bool(of.External))})
	}
	for _, r := range s.Configs {
		of, defined := f.Project.Configs[r.Source]
		if !defined {
			return wrongItem("configs", r.Source, "config %s is not defined: add it under the top-level configs", r.Source)
		}
		t := swarm.ConfigReferenceFileTarget(target(types.FileReferenceConfig(r)))
		c.Configs = append(c.Configs, &swarm.ConfigReference{File: &t, ConfigName: scoped(stack, r.Source, of.Name, bool(of.External))})
	}
	slices.SortStableFunc(c.Secrets, func(a, b *swarm.SecretReference) int { return cmp.Compare(a.SecretName, b.SecretName) })
	slices.SortStableFunc(c.Configs, func(a, b *swarm.ConfigReference) int { return cmp.Compare(a.ConfigName, b.ConfigName) })
	return nil
}

func target(r types.FileReferenceConfig) swarm.SecretReferenceFileTarget {
	out := swarm.SecretReferenceFileTarget{Name: cmp.Or(r.Target, r.Source), UID: cmp.Or(r.UID, "0"), GID: cmp.Or(r.GID, "0"), Mode: 0o444}
	if r.Mode != nil {
		out.Mode = os.FileMode(*r.Mode)
	}
	return out
}
