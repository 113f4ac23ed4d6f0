package docker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// Run is a container as Docker's clients ask for it, in Shoal's words.
type Run struct {
	Task       spec.TaskSpec
	Networks   []spec.NetworkAttachment // none: the default one
	Ports      []spec.Port
	PublishAll bool   // also what the image exposes
	ShareWith  string // the container whose network it shares

	VolumesFrom []string // containers whose volumes it has, each CONTAINER[:ro]
}

// WithImage fills in what a container has of its image, as Docker does when it is made.
func WithImage(c, image container.Config) container.Config {
	if len(c.Entrypoint) == 0 {
		if c.Entrypoint = image.Entrypoint; len(c.Cmd) == 0 {
			c.Cmd = image.Cmd
		}
	}
	c.User, c.WorkingDir = cmp.Or(c.User, image.User), cmp.Or(c.WorkingDir, image.WorkingDir)
	c.Env = slices.Clone(c.Env)
	for _, e := range image.Env {
		if k := client.Key(e); !slices.ContainsFunc(c.Env, func(o string) bool { return client.Key(o) == k }) {
			c.Env = append(c.Env, e)
		}
	}
	labels, ports := maps.Clone(image.Labels), maps.Clone(image.ExposedPorts)
	if labels == nil {
		labels = map[string]string{}
	}
	if ports == nil {
		ports = network.PortSet{}
	}
	maps.Copy(labels, c.Labels)
	maps.Copy(ports, c.ExposedPorts)
	c.Labels, c.ExposedPorts = labels, ports
	return c
}

// ToRun is a container that Docker's clients ask for. The warnings say what Shoal does
// otherwise than asked. The error is [ErrUnsupported] if Shoal lacks what is asked for.
func ToRun(in container.CreateRequest) (out Run, warnings []string, err error) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if in.Config == nil {
		return out, nil, errors.New("config cannot be empty in order to create a container")
	}
	c, h := in.Config, in.HostConfig
	if h == nil {
		h = &container.HostConfig{}
	}
	t := spec.TaskSpec{Command: c.Cmd, Env: c.Env, Dir: c.WorkingDir, User: c.User, Hostname: c.Hostname, Labels: c.Labels, StopSignal: c.StopSignal, TTY: c.Tty, Stdin: c.OpenStdin, AutoRemove: h.AutoRemove,
		DNS: h.DNS, DNSSearch: h.DNSSearch, DNSOptions: h.DNSOptions, Links: h.Links, ExtraHosts: spec.SplitExtraHosts(h.ExtraHosts)}
	t.Container = spec.Container{Image: c.Image, Entrypoint: c.Entrypoint, ReadOnly: h.ReadonlyRootfs, Privileged: h.Privileged, Groups: h.GroupAdd, Sysctls: h.Sysctls, Init: h.Init != nil && *h.Init,
		CapAdd: without(h.CapAdd, "CAP_"), CapDrop: without(h.CapDrop, "CAP_"), SecurityOpt: h.SecurityOpt, ShmSize: h.ShmSize}
	if c.Domainname != "" && c.Hostname == "" {
		warn("the domain name is ignored without a host name")
	} else if c.Domainname != "" {
		t.Hostname += "." + c.Domainname
	}
	if c.Tty && !slices.ContainsFunc(c.Env, func(e string) bool { return strings.HasPrefix(e, "TERM=") }) {
		t.Env = append([]string{"TERM=xterm"}, t.Env...)
	}
	if s := c.StopTimeout; s != nil && *s >= 0 {
		t.StopGrace = spec.ExplicitDuration(time.Duration(*s) * time.Second)
	} else if s != nil {
		warn("a stop timeout without end is ignored: give it to 'docker stop'")
	}
	if err := refuseHost(h, warn); err != nil {
		return out, nil, err
	}
	var pid, ipc string
	t.PIDOf, pid = spec.CutSharedNamespace(string(h.PidMode))
	t.IPCOf, ipc = spec.CutSharedNamespace(string(h.IpcMode))
	t.HostNamespaces, err = spec.ParseHostNamespaces(pid, ipc, string(h.UTSMode))
	if err != nil {
		return out, nil, unsupported("%v: other modes are not supported", err)
	}
	warnOfShortHealthTimes(c.Healthcheck, warn)
	if t.Health, err = toHealth(c.Healthcheck); err != nil {
		return out, nil, err
	}
	if name := h.LogConfig.Type; !isLogDriver(name) {
		return out, nil, fmt.Errorf("error looking up logging plugin %s: plugin %q not found", name, name)
	}
	t.Log = toLog(swarm.Driver{Name: h.LogConfig.Type, Options: h.LogConfig.Config}, warn)
	if err := setHostResources(&t, h.Resources); err != nil {
		return out, nil, err
	}
	if err := setHostMounts(&t, c, h, warn); err != nil {
		return out, nil, err
	}
	if err := container.ValidateRestartPolicy(h.RestartPolicy); err != nil {
		return out, nil, err
	}
	if t.Restart = restartOf(h.RestartPolicy); t.Restart != "" && h.AutoRemove {
		return out, nil, errors.New("can't create 'AutoRemove' container with restart policy")
	}
	for p := range c.ExposedPorts {
		t.Expose = append(t.Expose, p.String())
	}
	slices.Sort(t.Expose)
	out.Task, out.PublishAll, out.VolumesFrom = t, h.PublishAllPorts, h.VolumesFrom
	if err := setNetworks(&out, in, warn); err != nil {
		return out, nil, err
	}
	if mode := h.NetworkMode; mode.IsHost() || mode.IsNone() {
		if len(h.PortBindings) > 0 || out.PublishAll {
			warn("Published ports are discarded when using %s network mode", mode)
		}
		out.PublishAll = false
		return out, warnings, nil
	}
	out.Ports, err = hostPorts(h.PortBindings)
	return out, warnings, err
}

// refuseHost names what of a container Shoal has not, if it would be another one without.
func refuseHost(h *container.HostConfig, warn func(string, ...any)) error {
	switch {
	case len(h.DeviceRequests) > 0:
		return unsupported("device requests (--gpus) are not supported: use --device")
	case len(h.DeviceCgroupRules) > 0:
		return unsupported("device cgroup rules (--device-cgroup-rule) are not supported: use --device")
	case h.Isolation != "" && h.Isolation != "default":
		return unsupported("isolation %s is not supported: it is for Windows only", h.Isolation)
	case h.Runtime != "" && h.Runtime != "runc" && h.Runtime != "io.containerd.runc.v2":
		return unsupported("runtime %s is not supported: containers always run with runc", h.Runtime)
	case h.CpusetMems != "":
		return unsupported("binding memory to NUMA nodes (--cpuset-mems) is not supported: use --cpuset-cpus")
	case h.CPURealtimePeriod != 0 || h.CPURealtimeRuntime != 0:
		return unsupported("limits of real-time scheduling are not supported: use --cpus")
	}
	ignored := map[string]bool{
		"limits of disk bandwidth are":   h.BlkioWeight != 0 || len(h.BlkioWeightDevice)+len(h.BlkioDeviceReadBps)+len(h.BlkioDeviceWriteBps)+len(h.BlkioDeviceReadIOps)+len(h.BlkioDeviceWriteIOps) > 0,
		"the parent control group is":    h.CgroupParent != "" || h.Cgroup != "",
		"memory swappiness is":           h.MemorySwappiness != nil && *h.MemorySwappiness >= 0,
		"--oom-kill-disable is":          h.OomKillDisable != nil && *h.OomKillDisable,
		"options of storage are":         len(h.StorageOpt) > 0,
		"--ipc none is":                  h.IpcMode.IsNone(),
		"annotations are":                len(h.Annotations) > 0,
		"--cgroupns is":                  h.CgroupnsMode != "",
		"masked and read-only paths are": h.MaskedPaths != nil || h.ReadonlyPaths != nil,
		"limits for Windows are":         h.CPUCount != 0 || h.CPUPercent != 0 || h.IOMaximumIOps != 0 || h.IOMaximumBandwidth != 0,
	}
	for _, what := range slices.Sorted(maps.Keys(ignored)) {
		if ignored[what] {
			warn("%s ignored", what)
		}
	}
	return nil
}

func setHostResources(t *spec.TaskSpec, r container.Resources) error {
	t.Resources = spec.Resources{NanoCPUs: r.NanoCPUs, Memory: r.Memory, MemorySwap: r.MemorySwap, MemoryLow: r.MemoryReservation, Pids: -1, CPUShares: r.CPUShares, CpusetCPUs: r.CpusetCpus}
	if r.PidsLimit != nil && *r.PidsLimit > 0 {
		t.Resources.Pids = *r.PidsLimit
	}
	if r.CPUQuota > 0 {
		if r.NanoCPUs > 0 {
			return errors.New("conflicting options: Nano CPUs and CPU Period cannot both be set")
		}
		t.Resources.NanoCPUs = r.CPUQuota * 1e9 / cmp.Or(max(r.CPUPeriod, 0), 100000)
	}
	t.Ulimits = toUlimits(r.Ulimits)
	for _, d := range r.Devices {
		t.Devices = append(t.Devices, strings.TrimSuffix(d.PathOnHost+":"+cmp.Or(d.PathInContainer, d.PathOnHost)+":"+cmp.Or(d.CgroupPermissions, "rwm"), ":"))
	}
	return nil
}

func setHostMounts(t *spec.TaskSpec, c *container.Config, h *container.HostConfig, warn func(string, ...any)) error {
	t.Resources.OOMScoreAdj = h.OomScoreAdj
	for _, b := range h.Binds {
		m, err := spec.ParseVolume(b)
		if err != nil {
			return err
		}
		if m.Type == spec.MountVolume {
			m.Driver = spec.VolumePlugin(h.VolumeDriver)
		}
		t.Mounts = append(t.Mounts, m)
	}
	for _, target := range slices.Sorted(maps.Keys(h.Tmpfs)) {
		m, err := spec.ParseTmpfs(strings.TrimSuffix(target+":"+h.Tmpfs[target], ":"))
		if err != nil {
			return err
		}
		t.Mounts = append(t.Mounts, m)
	}
	for _, m := range h.Mounts {
		v, err := toMount(m, warn)
		if err != nil {
			return err
		}
		t.Mounts = append(t.Mounts, v)
	}
	for _, m := range t.Mounts {
		if m.OfDockerLogs() {
			warn("mount of %s: %s", m.Source, spec.NoDockerLogs)
		}
	}
	for _, target := range slices.Sorted(maps.Keys(c.Volumes)) {
		if !slices.ContainsFunc(t.Mounts, func(m spec.Mount) bool { return m.At(target) }) {
			t.Mounts = append(t.Mounts, spec.Mount{Type: spec.MountVolume, Target: target,
				Driver: spec.VolumePlugin(h.VolumeDriver)})
		}
	}
	return nil
}

// setNetworks puts the network that is named first in front: it is where the container's
// names and published ports are.
func setNetworks(out *Run, in container.CreateRequest, warn func(string, ...any)) error {
	mode := ""
	if in.HostConfig != nil {
		mode = string(in.HostConfig.NetworkMode)
	}
	if in.NetworkDisabled {
		mode = "none"
	}
	if with, shares := strings.CutPrefix(mode, spec.SharedNetwork); shares {
		out.ShareWith = with
		return nil
	}
	own := func(name string) bool { return name == "" || name == "default" || name == spec.DriverBridge }
	settings := map[string]*network.EndpointSettings{}
	if in.NetworkingConfig != nil {
		settings = in.NetworkingConfig.EndpointsConfig
	}
	order := slices.SortedFunc(maps.Keys(settings), func(a, b string) int {
		first := func(name string) int {
			if name == mode || own(name) && own(mode) {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(first(a), first(b)), cmp.Compare(a, b))
	})
	if !own(mode) && !slices.ContainsFunc(order, func(n string) bool { return n == mode || settings[n] != nil && settings[n].NetworkID == mode }) {
		order = append([]string{mode}, order...)
	}
	for _, name := range order {
		a := spec.NetworkAttachment{Network: name}
		if own(name) {
			a.Network = spec.DefaultNetwork
		}
		if e := settings[name]; e != nil {
			// Compose adds the container's name. No client can look up one that is too long for DNS.
			a.Aliases = slices.DeleteFunc(slices.Clone(e.Aliases), func(alias string) bool {
				long := len(alias) > spec.MaxNameLen
				if long {
					warn("alias %s is ignored: it has more than %d characters", alias, spec.MaxNameLen)
				}
				return long
			})
			if e.IPAMConfig != nil {
				for _, ip := range []netip.Addr{e.IPAMConfig.IPv4Address, e.IPAMConfig.IPv6Address} {
					if ip.IsValid() {
						a.Addrs = append(a.Addrs, ip)
					}
				}
			}
			out.Task.Links = append(out.Task.Links, e.Links...)
			if len(e.MacAddress) > 0 {
				a.MAC = e.MacAddress.String()
			}
			if e.IPAMConfig != nil && len(e.IPAMConfig.LinkLocalIPs) > 0 {
				warn("link-local addresses on network %s are ignored, because Shoal's networks are routed", name)
			}
			if e.GwPriority != 0 {
				warn("the gateway priority of network %s is ignored: the first network has the default route", name)
			}
			if len(e.DriverOpts) > 0 {
				warn("options of network %s for this container are ignored", name)
			}
		}
		out.Networks = append(out.Networks, a)
	}
	return nil
}

func hostPorts(in network.PortMap) (out []spec.Port, err error) {
	for port, bindings := range in {
		if len(bindings) == 0 {
			bindings = []network.PortBinding{{}}
		}
		for _, b := range bindings {
			text := b.HostPort + ":" + port.String()
			if b.HostPort == "" {
				text = port.String()
			}
			if b.HostIP.IsValid() && !b.HostIP.IsUnspecified() {
				text = net.JoinHostPort(b.HostIP.Unmap().String(), b.HostPort) + ":" + port.String()
			}
			ps, err := client.ParsePublish(text, spec.PortHost)
			if err != nil {
				return nil, err
			}
			for _, p := range ps {
				if !slices.Contains(out, p) { // 0.0.0.0 and :: are one
					out = append(out, p)
				}
			}
		}
	}
	slices.SortFunc(out, spec.ComparePorts)
	return out, nil
}
