package docker

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// ErrUnsupported is in the chain of an error that says that Shoal lacks something of
// Docker's.
var ErrUnsupported = errors.New("not supported")

func unsupported(format string, args ...any) error {
	return fmt.Errorf("%s%w", fmt.Sprintf(format, args...), unsupportedText{})
}

// unsupportedText adds nothing to the words of an error: they have "not supported" already.
type unsupportedText struct{}

func (unsupportedText) Error() string        { return "" }
func (unsupportedText) Is(target error) bool { return target == ErrUnsupported }

// Defaults of Swarm that differ from Shoal's.
const (
	swarmRestartDelay = 5 * time.Second
	swarmMonitor      = 5 * time.Second
)

// ToServiceSpec is a service as Docker's clients ask for it, in Shoal's words, with Swarm's
// defaults for what is left out: the old task stops before the new one starts, and a task
// that ended is started again after 5 s. The warnings say what Shoal does otherwise than
// asked. The error is [ErrUnsupported] if Shoal lacks what is asked for.
func ToServiceSpec(in swarm.ServiceSpec) (out spec.ServiceSpec, warnings []string, err error) {
	if out, warnings, err = toServiceSpec(in); err == nil {
		out.Routes, err = LabelRoutes(in.Labels)
		warnings = append(warnings, retryWarnings(&out, in.TaskTemplate.RestartPolicy)...)
	}
	return out, warnings, err
}

// toServiceSpec is ToServiceSpec without the routes, which Docker's spec has no field for.
func toServiceSpec(in swarm.ServiceSpec) (out spec.ServiceSpec, warnings []string, err error) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	t := in.TaskTemplate
	if t.PluginSpec != nil || t.NetworkAttachmentSpec != nil || t.Runtime != "" && t.Runtime != swarm.RuntimeContainer {
		return out, nil, unsupported("services of runtime %q are not supported: use containers", cmp.Or(t.Runtime, swarm.RuntimePlugin))
	}
	if err := checkTimes(in); err != nil {
		return out, nil, err
	}
	out = spec.ServiceSpec{Name: in.Name, Labels: in.Labels, ForceUpdate: t.ForceUpdate, EndpointMode: spec.EndpointModeVIP}
	if err := setMode(&out, in.Mode); err != nil {
		return out, nil, err
	}
	if t.ContainerSpec != nil {
		if out.Task, err = toTask(*t.ContainerSpec, warn); err != nil {
			return out, nil, err
		}
	}
	if err := out.Task.TakeAPILabel(in.Labels); err != nil {
		return out, nil, err
	}
	if err := setResources(&out.Task.Resources, t.Resources, warn); err != nil {
		return out, nil, err
	}
	setRestart(&out, t.RestartPolicy)
	setSchedule(&out, warn)
	if out.Job() && (in.UpdateConfig != nil || in.RollbackConfig != nil) {
		warn("update and rollback settings are ignored: a changed job restarts all its tasks at once")
	}
	if !out.Job() {
		out.Update, out.Rollback = toPolicy(in.UpdateConfig), toPolicy(in.RollbackConfig)
		for _, u := range []*spec.UpdateConfig{out.Update, out.Rollback} {
			u.Overlap = u.Order == spec.StartFirst && out.Task.WritesNode() // it was asked for
		}
	}
	if p := t.Placement; p != nil {
		out.Constraints, out.MaxPerNode = p.Constraints, clamp(p.MaxReplicas)
		for _, v := range p.Platforms {
			if v != (swarm.Platform{}) {
				out.Platforms = append(out.Platforms, strings.ToLower(v.OS+"/"+v.Architecture))
			}
		}
		for _, pref := range p.Preferences {
			if pref.Spread == nil {
				return out, nil, fmt.Errorf("placement preference without a strategy: use spread")
			}
			out.Spread = append(out.Spread, pref.Spread.SpreadDescriptor)
		}
	}
	for _, n := range t.Networks {
		if len(n.DriverOpts) > 0 {
			warn("options of network %s for this service are ignored", n.Target)
		}
		out.Networks = append(out.Networks, spec.NetworkAttachment{Network: n.Target, Aliases: n.Aliases})
	}
	if d := t.LogDriver; d != nil {
		out.Task.Log = toLog(*d, warn)
	}
	if e := in.EndpointSpec; e != nil {
		out.EndpointMode = cmp.Or(string(e.Mode), spec.EndpointModeVIP)
		for _, p := range e.Ports {
			if p.PublishedPort > math.MaxUint16 || p.TargetPort > math.MaxUint16 {
				return out, nil, fmt.Errorf("published port %d to %d: use numbers up to %d", p.PublishedPort, p.TargetPort, math.MaxUint16)
			}
			out.Ports = append(out.Ports, spec.Port{Published: uint16(p.PublishedPort), Target: uint16(p.TargetPort),
				Protocol: strings.ToLower(cmp.Or(string(p.Protocol), spec.TCP)), Mode: publishMode(p, warn)})
		}
	}
	fit(&out, warn)
	return out, warnings, nil
}

// publishMode returns the mode of a port. A swarm ignores its case, and takes ingress for a mode that it doesn't know.
func publishMode(p swarm.PortConfig, warn warner) string {
	switch mode := strings.ToLower(string(p.PublishMode)); mode {
	case spec.PortIngress, spec.PortHost, spec.PortLocal:
		return mode
	case "":
	default:
		warn("mode %s of port %d is ignored: use ingress or host", p.PublishMode, p.TargetPort)
	}
	return spec.PortIngress
}

// checkTimes refuses times that would be others once they are whole milliseconds.
func checkTimes(in swarm.ServiceSpec) error {
	check := func(what string, least time.Duration, d *time.Duration) error {
		switch {
		case d == nil || *d == 0 || *d >= least && *d > 0:
			return nil
		case *d < 0:
			return fmt.Errorf("%s %s is negative", what, *d)
		}
		return fmt.Errorf("%s %s is too short: use at least %s", what, *d, least)
	}
	var errs []error
	if r := in.TaskTemplate.RestartPolicy; r != nil {
		errs = append(errs, check("restart delay", 0, r.Delay), check("restart window", 0, r.Window))
	}
	if u := in.UpdateConfig; u != nil {
		errs = append(errs, check("update delay", 0, &u.Delay), check("update monitor", 0, &u.Monitor))
	}
	if u := in.RollbackConfig; u != nil {
		errs = append(errs, check("rollback delay", 0, &u.Delay), check("rollback monitor", 0, &u.Monitor))
	}
	if c := in.TaskTemplate.ContainerSpec; c != nil {
		errs = append(errs, check("stop grace period", 0, c.StopGracePeriod))
		if h := c.Healthcheck; h != nil {
			errs = append(errs, check("health check interval", time.Millisecond, &h.Interval), check("health check timeout", time.Millisecond, &h.Timeout),
				check("health check start period", time.Millisecond, &h.StartPeriod), check("health check start interval", time.Millisecond, &h.StartInterval))
		}
	}
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// clamp is a count of Docker's, which may be as large as 64 bits are: what is beyond every
// bound of Shoal's stays so, and is refused by who checks it.
func clamp(n uint64) int { return int(min(n, math.MaxInt32)) }

func setMode(out *spec.ServiceSpec, m swarm.ServiceMode) error {
	given := 0
	if m.Replicated != nil {
		given++
		out.Mode, out.Replicas = "", 1
		if m.Replicated.Replicas != nil {
			out.Replicas = clamp(*m.Replicated.Replicas)
		}
	}
	if m.Global != nil {
		given++
		out.Mode = spec.ModeGlobal
	}
	if j := m.ReplicatedJob; j != nil {
		given++
		most := uint64(1)
		if j.MaxConcurrent != nil {
			most = *j.MaxConcurrent
		}
		total := most
		if j.TotalCompletions != nil {
			total = *j.TotalCompletions
		}
		out.Mode, out.Replicas, out.MaxConcurrent = spec.ModeReplicatedJob, clamp(total), clamp(most)
	}
	if m.GlobalJob != nil {
		given++
		out.Mode = spec.ModeGlobalJob
	}
	switch given {
	case 0:
		out.Mode, out.Replicas = "", 1
	case 1:
	default:
		return errors.New("must specify only one service mode")
	}
	return nil
}

func toTask(c swarm.ContainerSpec, warn func(string, ...any)) (spec.TaskSpec, error) {
	t := spec.TaskSpec{Command: c.Args, Env: c.Env, Dir: c.Dir, User: c.User, Hostname: c.Hostname, Labels: c.Labels, StopSignal: c.StopSignal, TTY: c.TTY, Stdin: c.OpenStdin}
	t.Container = spec.Container{Image: c.Image, Entrypoint: c.Command, ReadOnly: c.ReadOnly, Groups: c.Groups, Sysctls: c.Sysctls, Init: c.Init != nil && *c.Init}
	t.Resources.OOMScoreAdj = int(c.OomScoreAdj)
	if c.Isolation != "" && c.Isolation != "default" {
		return t, unsupported("isolation %s is not supported: it is for Windows only", c.Isolation)
	}
	if c.StopGracePeriod != nil {
		t.StopGrace = spec.ExplicitDuration(*c.StopGracePeriod)
	}
	for _, h := range c.Hosts {
		f := strings.Fields(h)
		if len(f) < 2 {
			warn("extra host %q is ignored: write ADDRESS NAME", h)
			continue
		}
		for _, name := range f[1:] {
			t.ExtraHosts = append(t.ExtraHosts, name+":"+f[0])
		}
	}
	if d := c.DNSConfig; d != nil {
		t.DNS, t.DNSSearch, t.DNSOptions = d.Nameservers, d.Search, d.Options
	}
	t.CapAdd, t.CapDrop = without(c.CapabilityAdd, "CAP_"), without(c.CapabilityDrop, "CAP_")
	t.Ulimits = toUlimits(c.Ulimits)
	var err error
	if t.SecurityOpt, err = toSecurity(c.Privileges); err != nil {
		return t, err
	}
	if t.Health, err = toHealth(runnable(c.Healthcheck, warn)); err != nil {
		return t, err
	}
	for _, m := range c.Mounts {
		v, err := toMount(m, warn)
		if err != nil {
			return t, err
		}
		t.Mounts = append(t.Mounts, v)
	}
	for _, s := range c.Secrets {
		if s == nil || s.File == nil {
			return t, errors.New("secret reference without a file: name its target")
		}
		t.Secrets = append(t.Secrets, toRef(s.SecretID, s.SecretName, s.File.Name, s.File.UID, s.File.GID, s.File.Mode))
	}
	for _, s := range c.Configs {
		switch {
		case s != nil && s.Runtime != nil:
			return t, unsupported("runtime config %s is not supported: give it a target file", s.ConfigName)
		case s == nil || s.File == nil:
			return t, errors.New("config reference without a file: name its target")
		}
		t.Configs = append(t.Configs, toRef(s.ConfigID, s.ConfigName, s.File.Name, s.File.UID, s.File.GID, s.File.Mode))
	}
	return t, nil
}

func without(in []string, prefix string) (out []string) {
	for _, s := range in {
		out = append(out, strings.TrimPrefix(strings.ToUpper(s), prefix))
	}
	return out
}

func toRef(id, name, target, uid, gid string, mode os.FileMode) spec.BlobRef {
	return spec.BlobRef{ID: id, Name: cmp.Or(name, id), Target: target, UID: uid, GID: gid, Mode: uint32(mode.Perm())}
}

func toSecurity(p *swarm.Privileges) (out []string, err error) {
	if p == nil {
		return nil, nil
	}
	if c := p.CredentialSpec; c != nil && *c != (swarm.CredentialSpec{}) {
		return nil, unsupported("credential specs are not supported: they are for Windows only")
	}
	if s := p.SELinuxContext; s != nil {
		if s.Disable {
			out = append(out, "label=disable")
		}
		for _, l := range [][2]string{{"user", s.User}, {"role", s.Role}, {"type", s.Type}, {"level", s.Level}} {
			if l[1] != "" {
				out = append(out, "label="+l[0]+":"+l[1])
			}
		}
	}
	if p.NoNewPrivileges {
		out = append(out, "no-new-privileges")
	}
	if s := p.Seccomp; s != nil {
		switch s.Mode {
		case "", swarm.SeccompModeDefault:
		case swarm.SeccompModeUnconfined:
			out = append(out, "seccomp=unconfined")
		case swarm.SeccompModeCustom:
			out = append(out, "seccomp="+string(s.Profile))
		default:
			return nil, fmt.Errorf("seccomp mode %q: use default, unconfined or custom", s.Mode)
		}
	}
	if a := p.AppArmor; a != nil && a.Mode == swarm.AppArmorModeDisabled {
		out = append(out, "apparmor=unconfined")
	}
	return out, nil
}

// runnable returns a health check without the parts of its test that a swarm doesn't run.
func runnable(h *container.HealthConfig, warn warner) *container.HealthConfig {
	if h == nil || len(h.Test) == 0 || h.Test[0] == "NONE" {
		return h
	}
	out := *h
	isKind := func(word string) bool { return word == "NONE" || word == "CMD" || word == "CMD-SHELL" }
	if !isKind(h.Test[0]) || strings.TrimSpace(strings.Join(h.Test[1:], "")) == "" {
		warn("health check %q is ignored: write CMD or CMD-SHELL, and then a command", h.Test)
		out.Test = []string{"NONE"}
	} else if i := slices.IndexFunc(h.Test[1:], isKind); i > 0 && h.Test[0] == "CMD-SHELL" {
		out.Test = h.Test[:1+i] // merged stack files append their tests, and the shell runs only the first
	}
	return &out
}

func toHealth(h *container.HealthConfig) (*spec.HealthCheck, error) {
	if h == nil {
		return nil, nil
	}
	out := spec.HealthCheck{Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, StartInterval: h.StartInterval, Retries: h.Retries}
	for _, d := range []*time.Duration{&out.Interval, &out.Timeout, &out.StartPeriod, &out.StartInterval} {
		*d = d.Truncate(time.Millisecond)
	}
	if len(h.Test) == 0 { // the image's, with these timings
		if out.Interval+out.Timeout+out.StartPeriod+out.StartInterval == 0 && out.Retries == 0 {
			return nil, nil
		}
		return &out, nil
	}
	switch h.Test[0] {
	case "NONE":
		return &spec.HealthCheck{Disabled: true}, nil
	case "CMD":
		out.Exec = h.Test[1:]
	case "CMD-SHELL":
		out.Command = strings.Join(h.Test[1:], " ")
	default:
		return nil, fmt.Errorf("health check %q: begin it with NONE, CMD or CMD-SHELL", h.Test)
	}
	return &out, nil
}

func toMount(m mount.Mount, warn func(string, ...any)) (spec.Mount, error) {
	out := spec.Mount{Type: cmp.Or(string(m.Type), spec.MountVolume), Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly}
	switch m.Type {
	case "", mount.TypeVolume, mount.TypeBind, mount.TypeTmpfs:
	default:
		return out, unsupported("mounts of type %s are not supported: use bind, volume or tmpfs", m.Type)
	}
	if b := m.BindOptions; b != nil {
		out.Propagation, out.CreateSrc = string(b.Propagation), b.CreateMountpoint
		switch {
		case b.NonRecursive:
			out.Recursive = spec.RecursiveDisabled
		case b.ReadOnlyNonRecursive:
			out.Recursive = spec.RecursiveWritable
		case b.ReadOnlyForceRecursive:
			out.Recursive = spec.RecursiveReadOnly
		}
	}
	if v := m.VolumeOptions; v != nil {
		out.NoCopy, out.Labels = v.NoCopy, v.Labels
		if d := v.DriverConfig; d != nil {
			out.Driver, out.DriverOpts = d.Name, d.Options
		}
		out.Subpath = v.Subpath
	}
	if t := m.TmpfsOptions; t != nil {
		out.Size, out.Mode = t.SizeBytes, uint32(t.Mode&0o7777) // Docker passes the number to the kernel
		if t.Mode&os.ModeSticky != 0 {
			out.Mode |= 0o1000
		}
		for _, o := range t.Options {
			out.Options = append(out.Options, strings.Join(o, "="))
		}
	}
	return out, nil
}

func setResources(out *spec.Resources, r *swarm.ResourceRequirements, warn func(string, ...any)) error {
	out.Pids = -1 // as in Docker, nothing said is no limit
	if r == nil {
		return nil
	}
	if l := r.Limits; l != nil {
		out.NanoCPUs, out.Memory = l.NanoCPUs, l.MemoryBytes
		if l.Pids > 0 {
			out.Pids = l.Pids
		}
	}
	if v := r.Reservations; v != nil {
		if len(v.GenericResources) > 0 {
			return unsupported("generic resources are not supported: reserve CPUs and memory")
		}
		out.ReserveNanoCPUs, out.ReserveMemory = v.NanoCPUs, v.MemoryBytes
	}
	if r.SwapBytes != nil {
		out.MemorySwap = -1
		if *r.SwapBytes >= 0 {
			out.MemorySwap = out.Memory + *r.SwapBytes
		}
	}
	if r.MemorySwappiness != nil {
		warn("memory swappiness is ignored")
	}
	return nil
}

func setRestart(out *spec.ServiceSpec, r *swarm.RestartPolicy) {
	out.RestartCondition, out.RestartDelay = spec.RestartAny, swarmRestartDelay
	if r != nil {
		out.RestartCondition = cmp.Or(string(r.Condition), spec.RestartAny)
		if r.Delay != nil {
			out.RestartDelay = spec.ExplicitDuration(*r.Delay)
		}
		if r.MaxAttempts != nil {
			out.RestartMax = clamp(*r.MaxAttempts)
		}
		if r.Window != nil {
			out.RestartWindow = r.Window.Truncate(time.Millisecond)
		}
	}
}

func toPolicy(u *swarm.UpdateConfig) *spec.UpdateConfig {
	if u == nil {
		u = &swarm.UpdateConfig{Parallelism: 1}
	}
	return &spec.UpdateConfig{Parallelism: clamp(u.Parallelism), Delay: u.Delay.Truncate(time.Millisecond), Monitor: cmp.Or(u.Monitor.Truncate(time.Millisecond), swarmMonitor),
		MaxFailureRatio: ratio(u.MaxFailureRatio), FailureAction: cmp.Or(string(u.FailureAction), spec.FailurePause), Order: string(u.Order)}
}

// ratio is the decimal number that was written, not the binary one nearest to it.
func ratio(f float32) float64 {
	out, _ := strconv.ParseFloat(strconv.FormatFloat(float64(f), 'g', -1, 32), 64)
	return out
}

// ---- the other way ----

// serviceSpec is a service's spec in Docker's words, as far as these have any.
func serviceSpec(s spec.ServiceSpec) swarm.ServiceSpec {
	t := taskSpec(s.Task)
	for _, n := range s.Networks {
		t.Networks = append(t.Networks, swarm.NetworkAttachmentConfig{Target: n.Network, Aliases: n.Aliases})
	}
	t.ForceUpdate = s.ForceUpdate
	delay, attempts, window := s.RestartWait(1), uint64(max(s.RestartMax, 0)), s.RestartWindow
	condition := cmp.Or(s.RestartCondition, spec.RestartAny)
	if s.Job() {
		condition = cmp.Or(s.RestartCondition, spec.RestartOnFailure)
	}
	t.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyCondition(condition), Delay: &delay, MaxAttempts: &attempts}
	if window > 0 {
		t.RestartPolicy.Window = &window
	}
	t.Placement = &swarm.Placement{Constraints: s.Constraints, MaxReplicas: uint64(max(s.MaxPerNode, 0))}
	for _, d := range s.Spread {
		t.Placement.Preferences = append(t.Placement.Preferences, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: d}})
	}
	for _, p := range s.Platforms {
		os, arch, _ := strings.Cut(p, "/")
		t.Placement.Platforms = append(t.Placement.Platforms, swarm.Platform{OS: os, Architecture: arch})
	}
	out := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: s.Name, Labels: orEmpty(s.Labels)}, TaskTemplate: t,
		EndpointSpec: &swarm.EndpointSpec{Mode: swarm.ResolutionMode(cmp.Or(s.EndpointMode, spec.EndpointModeVIP)), Ports: portConfigs(s.Ports)}}
	n := uint64(max(s.Replicas, 0))
	switch s.Mode {
	case spec.ModeGlobal:
		out.Mode.Global = &swarm.GlobalService{}
	case spec.ModeGlobalJob:
		out.Mode.GlobalJob = &swarm.GlobalJob{}
	case spec.ModeReplicatedJob:
		most := n
		if s.MaxConcurrent > 0 {
			most = uint64(s.MaxConcurrent)
		}
		out.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: &most, TotalCompletions: &n}
	default:
		out.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n}
	}
	if !s.Job() {
		out.UpdateConfig, out.RollbackConfig = updateConfig(s.UpdatePolicy()), updateConfig(s.RollbackPolicy())
		hideDefaultOrder(out.UpdateConfig, s.Update)
		hideDefaultOrder(out.RollbackConfig, s.Rollback)
	}
	return out
}

// hideDefaultOrder shows no order where the service names none. Clients post what they have read, so they could
// otherwise not choose the order that is shown.
func hideDefaultOrder(shown *swarm.UpdateConfig, stored *spec.UpdateConfig) {
	if stored == nil || stored.Order == "" {
		shown.Order = ""
	}
}

func updateConfig(p spec.UpdateConfig) *swarm.UpdateConfig {
	return &swarm.UpdateConfig{Parallelism: uint64(max(p.Parallelism, 0)), Delay: p.Delay, FailureAction: swarm.FailureAction(p.FailureAction), Monitor: p.Monitor,
		MaxFailureRatio: float32(p.MaxFailureRatio), Order: swarm.UpdateOrder(p.Order)}
}

func portConfigs(ps []spec.Port) (out []swarm.PortConfig) {
	for _, p := range ps {
		mode := p.Mode
		if mode == spec.PortLocal { // which Docker has no word for
			mode = spec.PortHost
		}
		out = append(out, swarm.PortConfig{Protocol: network.IPProtocol(p.Protocol), TargetPort: uint32(p.Target), PublishedPort: uint32(p.Published), PublishMode: swarm.PortConfigPublishMode(mode)})
	}
	return out
}

// taskSpec is what a task runs in Docker's words, without what its service says.
func taskSpec(t spec.TaskSpec) swarm.TaskSpec {
	grace, init := t.Grace(), t.Init
	c := &swarm.ContainerSpec{Image: t.Image, Labels: orEmpty(t.Labels), Command: t.Entrypoint, Args: t.Command, Hostname: t.Hostname, Env: t.Env, Dir: t.Dir, User: t.User, Groups: t.Groups,
		StopSignal: t.StopSignal, StopGracePeriod: &grace, TTY: t.TTY, OpenStdin: t.Stdin, ReadOnly: t.ReadOnly, Sysctls: t.Sysctls, Init: &init, Isolation: "default",
		Privileges: privileges(t.SecurityOpt), Healthcheck: healthConfig(t.Health), OomScoreAdj: int64(t.Resources.OOMScoreAdj),
		CapabilityAdd: with(t.CapAdd, "CAP_"), CapabilityDrop: with(t.CapDrop, "CAP_")}
	for _, h := range t.ExtraHosts {
		if name, addr, ok := strings.Cut(h, ":"); ok {
			c.Hosts = append(c.Hosts, addr+" "+name)
		}
	}
	if len(t.DNS)+len(t.DNSSearch)+len(t.DNSOptions) > 0 {
		c.DNSConfig = &swarm.DNSConfig{Nameservers: t.DNS, Search: t.DNSSearch, Options: t.DNSOptions}
	}
	c.Ulimits = ulimits(t.Ulimits)
	for _, m := range t.Mounts {
		c.Mounts = append(c.Mounts, mountOf(m))
	}
	for _, r := range t.Secrets {
		c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretID: r.ID, SecretName: r.Name,
			File: &swarm.SecretReferenceFileTarget{Name: cmp.Or(r.Target, r.Name), UID: cmp.Or(r.UID, "0"), GID: cmp.Or(r.GID, "0"), Mode: os.FileMode(r.FileMode())}})
	}
	for _, r := range t.Configs {
		c.Configs = append(c.Configs, &swarm.ConfigReference{ConfigID: r.ID, ConfigName: r.Name,
			File: &swarm.ConfigReferenceFileTarget{Name: cmp.Or(r.Target, r.Name), UID: cmp.Or(r.UID, "0"), GID: cmp.Or(r.GID, "0"), Mode: os.FileMode(r.FileMode())}})
	}
	r := t.Resources
	res := &swarm.ResourceRequirements{Limits: &swarm.Limit{NanoCPUs: r.NanoCPUs, MemoryBytes: r.Memory, Pids: max(r.PidsLimit(), 0)},
		Reservations: &swarm.Resources{NanoCPUs: r.ReserveNanoCPUs, MemoryBytes: r.ReserveMemory}}
	if r.MemorySwap != 0 {
		swap := int64(-1)
		if r.MemorySwap > 0 {
			swap = max(r.MemorySwap-r.Memory, 0)
		}
		res.SwapBytes = &swap
	}
	out := swarm.TaskSpec{ContainerSpec: c, Resources: res, Runtime: swarm.RuntimeContainer}
	if t.Log != (spec.LogConfig{}) {
		out.LogDriver = logDriver(t.Log)
	}
	return out
}

func logDriver(c spec.LogConfig) *swarm.Driver {
	return &swarm.Driver{Name: cmp.Or(c.Driver, "json-file"), Options: c.Options()}
}

func ulimits(in []string) (out []*container.Ulimit) {
	for _, u := range in {
		if name, soft, hard, err := spec.ParseUlimit(u); err == nil {
			out = append(out, &container.Ulimit{Name: name, Soft: int64(soft), Hard: int64(hard)})
		}
	}
	return out
}

func toUlimits(in []*container.Ulimit) (out []string) {
	for _, u := range in {
		if u != nil {
			out = append(out, fmt.Sprintf("%s=%d:%d", u.Name, max(u.Soft, -1), max(u.Hard, -1)))
		}
	}
	return out
}

func with(in []string, prefix string) (out []string) {
	for _, s := range in {
		if s != "ALL" {
			s = prefix + strings.TrimPrefix(s, prefix)
		}
		out = append(out, s)
	}
	return out
}

func mountOf(m spec.Mount) mount.Mount {
	out := mount.Mount{Type: mount.Type(m.Type), Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly}
	switch m.Type {
	case spec.MountBind:
		if m.Propagation != "" || m.CreateSrc || m.Recursive != "" {
			out.BindOptions = &mount.BindOptions{Propagation: mount.Propagation(m.Propagation), CreateMountpoint: m.CreateSrc, NonRecursive: m.Recursive == spec.RecursiveDisabled,
				ReadOnlyNonRecursive: m.Recursive == spec.RecursiveWritable, ReadOnlyForceRecursive: m.Recursive == spec.RecursiveReadOnly}
		}
	case spec.MountVolume:
		if m.NoCopy || len(m.Labels) > 0 || m.Driver != "" || len(m.DriverOpts) > 0 || m.Subpath != "" {
			out.VolumeOptions = &mount.VolumeOptions{NoCopy: m.NoCopy, Labels: m.Labels, Subpath: m.Subpath}
			if m.Driver != "" || len(m.DriverOpts) > 0 {
				out.VolumeOptions.DriverConfig = &mount.Driver{Name: m.Driver, Options: m.DriverOpts}
			}
		}
	case spec.MountTmpfs:
		if m.Size != 0 || m.Mode != 0 || len(m.Options) > 0 {
			out.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: m.Size, Mode: os.FileMode(m.Mode)}
			for _, o := range m.Options {
				out.TmpfsOptions.Options = append(out.TmpfsOptions.Options, strings.SplitN(o, "=", 2))
			}
		}
	}
	return out
}

func healthConfig(h *spec.HealthCheck) *container.HealthConfig {
	if h == nil {
		return nil
	}
	out := &container.HealthConfig{Test: []string{"CMD-SHELL", h.Command}, Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, StartInterval: h.StartInterval, Retries: h.Retries}
	switch {
	case h.Disabled:
		out.Test = []string{"NONE"}
	case len(h.Exec) > 0:
		out.Test = append([]string{"CMD"}, h.Exec...)
	case h.Command == "":
		out.Test = nil // the image's
	}
	return out
}

func privileges(opts []string) *swarm.Privileges {
	if len(opts) == 0 {
		return nil
	}
	p := &swarm.Privileges{}
	for _, o := range opts {
		k, v, _ := strings.Cut(strings.Replace(o, ":", "=", 1), "=")
		switch k {
		case "no-new-privileges":
			p.NoNewPrivileges = v != "false"
		case "seccomp":
			switch v {
			case "builtin":
			case "unconfined":
				p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeUnconfined}
			default:
				p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: []byte(v)}
			}
		case "apparmor":
			if v == "unconfined" {
				p.AppArmor = &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled}
			}
		case "label":
			if p.SELinuxContext == nil {
				p.SELinuxContext = &swarm.SELinuxContext{}
			}
			part, value, _ := strings.Cut(strings.Replace(v, "=", ":", 1), ":")
			switch s := p.SELinuxContext; part {
			case "disable":
				s.Disable = true
			case "user":
				s.User = value
			case "role":
				s.Role = value
			case "type":
				s.Type = value
			case "level":
				s.Level = value
			}
		}
	}
	return p
}
