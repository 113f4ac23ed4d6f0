package docker

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// containerLabels are a task's own, and those by which Docker's tools know what a container
// is of.
func containerLabels(t spec.Task, services client.Names) map[string]string {
	out := t.DockerLabels()
	if name := services[t.Service]; t.Service != "" && name != "" {
		out["com.docker.swarm.service.name"] = name
	}
	return out
}

func endpoints(t spec.Task, nets Networks) map[string]*network.EndpointSettings {
	out := map[string]*network.EndpointSettings{}
	for _, a := range t.Attachments {
		n := nets[a.Network]
		e := &network.EndpointSettings{NetworkID: a.Network, EndpointID: t.ID, Aliases: a.Aliases, DNSNames: a.Aliases}
		for _, ip := range a.Addrs {
			if p := nets.prefix(a.Network, ip); ip.Is4() {
				e.IPAddress, e.IPPrefixLen = ip, p.Bits()
			} else {
				e.GlobalIPv6Address, e.GlobalIPv6PrefixLen = ip, p.Bits()
			}
		}
		for _, text := range n.GetGateways() {
			if g, err := netip.ParseAddr(text); err == nil && g.Is4() {
				e.Gateway = g
			} else if err == nil {
				e.IPv6Gateway = g
			}
		}
		out[cmp.Or(n.GetName(), a.Network)] = e
	}
	return out
}

func mountPoints(ms []spec.Mount) []container.MountPoint {
	out := []container.MountPoint{}
	for _, m := range ms {
		p := container.MountPoint{Type: mount.Type(m.Type), Source: m.Source, Destination: m.Target, RW: !m.ReadOnly, Propagation: mount.Propagation(m.Propagation)}
		if m.Type == spec.MountVolume {
			p.Name, p.Driver = m.Source, "local"
		}
		out = append(out, p)
	}
	return out
}

// modeOf is networkMode as Docker's containers have it.
func modeOf(t spec.Task, nets Networks) string {
	none := "none"
	if len(t.Attachments) > 0 {
		none = "default"
	}
	return cmp.Or(networkMode(t, func(id string) string { return nets[id].GetName() }), none)
}

// imageID is the digest that an image is pinned to, if it is. Clients take an ID that looks
// like the name for one that has none.
func imageID(image string) string {
	_, digest, _ := strings.Cut(image, "@")
	return digest
}

// CommandLine is a command as Docker lists it.
func CommandLine(argv []string) string {
	var out []string
	for i, a := range argv {
		if i > 0 && strings.Contains(a, " ") {
			a = "'" + a + "'"
		}
		out = append(out, a)
	}
	return strings.Join(out, " ")
}

// ContainerInspect is a task as Docker shows a container in full.
func ContainerInspect(w *shoalv1.Task, services client.Names, nets Networks) (container.InspectResponse, error) {
	t, err := api.ToTask(w)
	if err != nil {
		return container.InspectResponse{}, err
	}
	return containerOf(w, t, services, nets), nil
}

// containerOf is ContainerInspect for a message w that has been read as t.
func containerOf(w *shoalv1.Task, t spec.Task, services client.Names, nets Networks) container.InspectResponse {
	status := ContainerState(w)
	state := &container.State{Status: container.ContainerState(status), Running: status == "running" || status == "paused", Paused: status == "paused", Pid: max(t.Status.PID, 0), ExitCode: t.Status.ExitCode, OOMKilled: causeof.Task(w).Code == cause.OutOfMemory,
		StartedAt: Time(t.Created), FinishedAt: Time(0)}
	if t.Status.State.Ended() {
		state.FinishedAt, state.Error = Time(t.Status.At), t.Status.Message
	}
	if h := t.Status.Health; h != "" {
		state.Health = &container.Health{Status: container.HealthStatus(h), Log: []*container.HealthcheckResult{}}
	}
	ts, r := t.Spec, t.Spec.Resources
	policy, most, _ := spec.ParseRestart(ts.Restart)
	out := container.InspectResponse{ID: t.ID, Created: instant(t.Created).Format(time.RFC3339Nano), Name: "/" + t.Name, Image: imageID(ts.Image), State: state, RestartCount: t.Run, Driver: "overlayfs", Platform: "linux", Mounts: mountPoints(ts.Mounts),
		Config: &container.Config{Hostname: cmp.Or(ts.Hostname, t.Name), User: ts.User, Env: ts.Env, Cmd: ts.Command, Entrypoint: ts.Entrypoint, Image: ts.Image, WorkingDir: ts.Dir, Labels: containerLabels(t, services),
			Tty: ts.TTY, OpenStdin: ts.Stdin, AttachStdout: true, AttachStderr: true, StopSignal: ts.StopSignal, Healthcheck: healthConfig(ts.Health)},
		HostConfig: &container.HostConfig{NetworkMode: container.NetworkMode(modeOf(t, nets)), AutoRemove: ts.AutoRemove, Privileged: ts.Privileged, ReadonlyRootfs: ts.ReadOnly, CapAdd: ts.CapAdd, CapDrop: ts.CapDrop, SecurityOpt: ts.SecurityOpt, ExtraHosts: ts.ExtraHosts,
			RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyMode(cmp.Or(policy, spec.RestartNo)), MaximumRetryCount: most}, LogConfig: container.LogConfig{Type: cmp.Or(ts.Log.Driver, "json-file"), Config: ts.Log.Options()},
			ShmSize: ts.ShmSize, OomScoreAdj: r.OOMScoreAdj, Sysctls: ts.Sysctls,
			PidMode: container.PidMode(hostOr(ts, spec.PIDNamespace, "")), IpcMode: container.IpcMode(hostOr(ts, spec.IPCNamespace, "private")), UTSMode: container.UTSMode(hostOr(ts, spec.UTSNamespace, ""))},
		NetworkSettings: &container.NetworkSettings{Ports: network.PortMap{}, Networks: endpoints(t, nets)}}
	h := out.HostConfig
	h.Resources, h.GroupAdd = hostResources(ts), ts.Groups
	h.DNS, h.DNSSearch, h.DNSOptions = ts.DNS, ts.DNSSearch, ts.DNSOptions
	for _, m := range ts.Mounts {
		h.Mounts = append(h.Mounts, mountOf(m))
	}
	if ts.Init {
		h.Init = &ts.Init
	}
	if args := append(append([]string{}, ts.Entrypoint...), ts.Command...); len(args) > 0 {
		out.Path, out.Args = args[0], args[1:]
	}
	for _, p := range t.Ports {
		addr := p.Addr
		if !addr.IsValid() {
			addr = netip.IPv4Unspecified()
		}
		if port, ok := network.PortFrom(p.Target, network.IPProtocol(p.Protocol)); ok {
			out.NetworkSettings.Ports[port] = append(out.NetworkSettings.Ports[port], network.PortBinding{HostIP: addr, HostPort: strconv.Itoa(int(p.Published))})
		}
	}
	out.HostConfig.PortBindings = out.NetworkSettings.Ports
	return out
}

// hostResources is the inverse of setHostResources.
func hostResources(t spec.TaskSpec) container.Resources {
	r := t.Resources
	out := container.Resources{NanoCPUs: r.NanoCPUs, CPUShares: r.CPUShares, CpusetCpus: r.CpusetCPUs, Memory: r.Memory,
		MemorySwap: r.MemorySwap, MemoryReservation: r.MemoryLow, PidsLimit: new(r.PidsLimit()), Ulimits: ulimits(t.Ulimits)}
	for _, d := range t.Devices {
		if host, inside, permissions, err := spec.ParseDevice(d); err == nil {
			out.Devices = append(out.Devices,
				container.DeviceMapping{PathOnHost: host, PathInContainer: inside, CgroupPermissions: permissions})
		}
	}
	return out
}

// hostOr is the mode of a namespace that a container may have from its node, or from another container.
func hostOr(t spec.TaskSpec, namespace, own string) string {
	for _, ns := range t.SharedNamespaces() {
		if ns.Kind == namespace {
			return spec.SharedNetwork + *ns.Of
		}
	}
	if slices.Contains(t.HostNamespaces, namespace) {
		return "host"
	}
	return own
}
