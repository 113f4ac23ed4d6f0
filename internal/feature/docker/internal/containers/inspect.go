package containers

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	units "github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// Defaults that Docker writes into a container's configuration.
const (
	defaultShm     = 64 << 20
	defaultRuntime = "runc"
)

// Inspect is Docker's answer, with the fields that its API had up to version 1.51.
type Inspect struct {
	container.InspectResponse
	NetworkSettings NetworkSettings
}

// Inspect returns the container in full.
func (c Container) Inspect(nets docker.Networks) (Inspect, error) {
	t, err := api.ToTask(c.Task)
	if err != nil {
		return Inspect{}, err
	}
	d, err := docker.ContainerInspect(c.Task, nil, nets)
	if err != nil {
		return Inspect{}, err
	}
	posted := c.Posted()
	d.Image, d.State, d.RestartCount, d.Mounts = c.imageID(posted), c.state(), int(c.Life.GetRestarts()), c.mounts(t, posted)
	d.Args = append([]string{}, d.Args...)
	if posted.Config != nil && posted.HostConfig != nil {
		d.Config, d.HostConfig = posted.Config, withUpdates(posted.HostConfig, d.HostConfig, t.Spec)
	} else {
		completeDerived(&d, t)
	}
	if d.Config.Hostname == "" || posted.Config == nil {
		d.Config.Hostname = cmp.Or(c.Life.GetHostname(), d.Config.Hostname)
	}
	if d.Config.Labels == nil {
		d.Config.Labels = map[string]string{}
	}
	withDefaults(d.HostConfig, t)
	return Inspect{d, c.networkSettings(t, posted, nets)}, nil
}

// completeDerived adds to a configuration that no client has posted.
func completeDerived(d *container.InspectResponse, t spec.Task) {
	d.HostConfig.CapAdd, d.HostConfig.CapDrop = slices.Clone(d.HostConfig.CapAdd), slices.Clone(d.HostConfig.CapDrop)
	for _, caps := range [][]string{d.HostConfig.CapAdd, d.HostConfig.CapDrop} {
		for i, name := range caps {
			if name = spec.CapabilityName(name); name != "ALL" && t.Service != "" {
				caps[i] = "CAP_" + name
			}
		}
	}
	if t.Spec.StopGrace > 0 {
		d.Config.StopTimeout = new(int(t.Spec.StopGrace / time.Second))
	}
	for _, p := range exposed(t) {
		if d.Config.ExposedPorts == nil {
			d.Config.ExposedPorts = network.PortSet{}
		}
		d.Config.ExposedPorts[p] = struct{}{}
	}
}

// withUpdates returns the posted settings with what has been changed since. now has all settings as the task has them.
func withUpdates(posted, now *container.HostConfig, t spec.TaskSpec) *container.HostConfig {
	then, restart, _, err := docker.ToUpdate(spec.TaskSpec{Resources: spec.Resources{Pids: -1}},
		container.UpdateConfig{Resources: posted.Resources, RestartPolicy: posted.RestartPolicy})
	if err != nil {
		return posted
	}
	r := t.Resources
	if then.NanoCPUs != r.NanoCPUs && posted.CPUQuota > 0 {
		posted.CPUQuota = r.NanoCPUs * cmp.Or(posted.CPUPeriod, 100000) / 1e9
	} else if then.NanoCPUs != r.NanoCPUs {
		posted.NanoCPUs = r.NanoCPUs
	}
	posted.Memory, posted.MemorySwap, posted.MemoryReservation = r.Memory, r.MemorySwap, r.MemoryLow
	posted.CPUShares, posted.CpusetCpus = r.CPUShares, r.CpusetCPUs
	if then.Pids != r.Pids {
		posted.PidsLimit = new(max(r.Pids, 0))
	}
	if restart != t.Restart {
		posted.RestartPolicy = now.RestartPolicy
	}
	if posted.LogConfig.Type != t.Log.Driver { // Shoal lacks that driver
		posted.LogConfig = now.LogConfig
	}
	posted.Links = slices.DeleteFunc(posted.Links, func(l string) bool { return !slices.Contains(t.Links, Link(l)) })
	return posted
}

// withDefaults fills in what Docker fills in.
func withDefaults(h *container.HostConfig, t spec.Task) {
	h.NetworkMode = cmp.Or(h.NetworkMode, "default")
	h.LogConfig.Type = cmp.Or(h.LogConfig.Type, spec.LogJSONFile)
	if h.LogConfig.Config == nil {
		h.LogConfig.Config = map[string]string{}
	}
	h.RestartPolicy.Name = cmp.Or(h.RestartPolicy.Name, container.RestartPolicyDisabled)
	h.IpcMode, h.Runtime = cmp.Or(h.IpcMode, container.IPCModePrivate), cmp.Or(h.Runtime, defaultRuntime)
	h.ShmSize = cmp.Or(h.ShmSize, defaultShm)
	if h.Memory > 0 && h.MemorySwap == 0 {
		h.MemorySwap = 2 * h.Memory
	}
	if h.PortBindings == nil {
		h.PortBindings = network.PortMap{}
	}
	for i, l := range h.Links {
		target, alias := spec.ParseLink(Link(l))
		h.Links[i] = "/" + target + ":" + path.Join("/", t.Name, alias)
	}
}

func instant(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

func (c Container) state() *container.State {
	l := c.Life
	out := &container.State{
		Status: c.Status(), Running: c.Active(), Paused: c.Status() == container.StatePaused,
		Restarting: c.Status() == container.StateRestarting, Pid: int(l.GetPid()), ExitCode: int(l.GetExitCode()),
		OOMKilled:  causeof.Program(l).Code == cause.OutOfMemory,
		StartedAt:  instant(l.GetStartedNs()).Format(time.RFC3339Nano),
		FinishedAt: instant(l.GetFinishedNs()).Format(time.RFC3339Nano),
	}
	if !out.OOMKilled {
		out.Error = l.GetError()
	}
	if status := c.Health(); status != container.NoHealthcheck {
		out.Health = &container.Health{
			Status: status, FailingStreak: int(l.GetFailingChecks()), Log: []*container.HealthcheckResult{},
		}
		for _, check := range l.GetChecks() {
			out.Health.Log = append(out.Health.Log, &container.HealthcheckResult{
				Start: instant(check.GetStartNs()), End: instant(check.GetEndNs()), ExitCode: int(check.GetExitCode()),
				Output: check.GetOutput(),
			})
		}
	}
	return out
}

// Health returns what its health check says. As in Docker, one that has ended is unhealthy.
func (c Container) Health() container.HealthStatus {
	h := c.GetSpec().GetHealth()
	switch {
	case h == nil || h.GetDisabled() || c.Life.GetStartedNs() == 0:
		return container.NoHealthcheck
	case !c.Runs():
		return container.Unhealthy
	}
	return container.HealthStatus(cmp.Or(c.GetStatus().GetHealth(), spec.HealthStarting))
}

// statusText returns the column STATUS of docker ps.
func (c Container) statusText() string {
	since := func(ns int64) string { return units.HumanDuration(time.Since(instant(ns))) }
	up, code, ago := "Up "+since(c.Life.GetStartedNs()), c.Life.GetExitCode(), since(c.Life.GetFinishedNs())
	switch state, health := c.Status(), c.Health(); {
	case state == container.StatePaused:
		return up + " (Paused)"
	case state == container.StateRunning && health == container.Starting:
		return up + " (health: starting)"
	case state == container.StateRunning && health != container.NoHealthcheck:
		return up + " (" + string(health) + ")"
	case state == container.StateRunning:
		return up
	case state == container.StateRestarting:
		return fmt.Sprintf("Restarting (%d) %s ago", code, ago)
	case state == container.StateRemoving:
		return "Removal In Progress"
	case state == container.StateExited:
		return fmt.Sprintf("Exited (%d) %s ago", code, ago)
	}
	return "Created"
}

// mounts lists what is mounted in it. Docker leaves out what HostConfig.Tmpfs asks for.
func (c Container) mounts(t spec.Task, posted Posted) []container.MountPoint {
	h := cmp.Or(posted.HostConfig, &container.HostConfig{})
	out := []container.MountPoint{}
	for _, m := range t.Spec.Mounts {
		p := container.MountPoint{Type: mount.Type(m.Type), Source: m.Source, Destination: m.Path(), RW: !m.ReadOnly}
		switch m.Type {
		case spec.MountTmpfs:
			if !slices.ContainsFunc(h.Mounts, func(o mount.Mount) bool { return m.At(o.Target) }) && len(h.Tmpfs) > 0 {
				continue
			}
		case spec.MountBind:
			p.Propagation = cmp.Or(mount.Propagation(m.Propagation), mount.PropagationRPrivate)
		case spec.MountVolume:
			p.Name, p.Driver = m.VolumeName(t.ID), cmp.Or(m.Driver, "local")
			if p.Source = p.Name; c.VolumeDir != "" {
				p.Source = path.Join(c.VolumeDir, p.Name, "_data")
			}
		}
		if m.Type == spec.MountVolume && m.Source != "" && posted.HostConfig != nil {
			p.Mode = "z" // Docker's default: containers share it
		}
		for _, b := range h.Binds {
			if parts := strings.Split(b, ":"); len(parts) == 3 && m.At(parts[1]) {
				p.Mode = parts[2]
			}
		}
		out = append(out, p)
	}
	return out
}

// AnonymousVolumes returns the names of the volumes that were made for it alone.
func (c Container) AnonymousVolumes() (names []string) {
	for _, m := range api.ToContainer(c.GetSpec().GetContainer()).Mounts {
		if m.Type == spec.MountVolume && m.Source == "" {
			names = append(names, m.VolumeName(c.GetId()))
		}
	}
	return names
}

// Summary returns the container as Docker lists it.
func (c Container) Summary(nets docker.Networks) (container.Summary, error) {
	d, err := c.Inspect(nets)
	if err != nil {
		return container.Summary{}, err
	}
	out := container.Summary{
		ID: d.ID, Names: []string{d.Name}, Image: d.Config.Image, ImageID: d.Image, Created: c.GetCreatedMs() / 1000,
		Command: docker.CommandLine(append([]string{d.Path}, d.Args...)), Labels: d.Config.Labels, Mounts: d.Mounts,
		State: c.Status(), Status: c.statusText(), Ports: []container.PortSummary{}, SizeRw: c.Life.GetSize(),
		NetworkSettings: &container.NetworkSettingsSummary{Networks: d.NetworkSettings.Networks},
	}
	out.HostConfig.NetworkMode, out.HostConfig.Annotations = string(d.HostConfig.NetworkMode), d.HostConfig.Annotations
	for port, bindings := range d.NetworkSettings.Ports {
		p := container.PortSummary{PrivatePort: port.Num(), Type: string(port.Proto())}
		if len(bindings) == 0 {
			out.Ports = append(out.Ports, p)
		}
		for _, b := range bindings {
			public, _ := network.ParsePort(b.HostPort)
			p.IP, p.PublicPort = cmp.Or(b.HostIP, netip.IPv4Unspecified()), public.Num()
			out.Ports = append(out.Ports, p)
		}
	}
	slices.SortFunc(out.Ports, func(a, b container.PortSummary) int {
		return cmp.Or(cmp.Compare(a.PrivatePort, b.PrivatePort), cmp.Compare(a.Type, b.Type),
			cmp.Compare(a.PublicPort, b.PublicPort))
	})
	return out, nil
}
