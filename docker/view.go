// Package docker has Docker's objects, Swarm's among them, and how Shoal's map to them.
package docker

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	units "github.com/docker/go-units"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/spec"
)

// Object is one of Docker's objects, by the names that its fields have in templates of
// people's scripts (API v1.44). The views of this file have every field that such a
// template may ask for, whether it is empty or not.
type Object = map[string]any

// Time is an instant in Docker's JSON; 0 is none.
func Time(ms int64) string {
	if ms == 0 {
		return time.Time{}.Format(time.RFC3339Nano)
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano)
}

func ports(ps []spec.Port) []Object {
	out := []Object{}
	for _, p := range ps {
		out = append(out, Object{"Protocol": p.Protocol, "TargetPort": p.Target, "PublishedPort": p.Published, "PublishMode": p.Mode})
	}
	return out
}

func resources(r spec.Resources) Object {
	return Object{
		"Limits":       Object{"NanoCPUs": r.NanoCPUs, "MemoryBytes": r.Memory, "Pids": r.Pids},
		"Reservations": Object{"NanoCPUs": r.ReserveNanoCPUs, "MemoryBytes": r.ReserveMemory},
	}
}

func policy(p spec.UpdateConfig) Object {
	return Object{"Parallelism": p.Parallelism, "Delay": p.Delay.Nanoseconds(), "FailureAction": p.FailureAction, "Monitor": p.Monitor.Nanoseconds(),
		"MaxFailureRatio": p.MaxFailureRatio, "Order": p.Order}
}

func blobs(kind spec.BlobKind, refs []spec.BlobRef, image bool) []Object {
	out := []Object{}
	name := map[spec.BlobKind]string{spec.KindSecret: "Secret", spec.KindConfig: "Config"}[kind]
	for _, r := range refs {
		out = append(out, Object{name + "ID": r.ID, name + "Name": r.Name,
			"File": Object{"Name": r.Path(kind, image), "UID": cmp.Or(r.UID, "0"), "GID": cmp.Or(r.GID, "0"), "Mode": r.FileMode()}})
	}
	return out
}

func mounts(ms []spec.Mount) []Object {
	out := []Object{}
	for _, m := range ms {
		out = append(out, Object{"Type": m.Type, "Source": m.Source, "Target": m.Target, "ReadOnly": m.ReadOnly})
	}
	return out
}

func healthcheck(h *spec.HealthCheck) any {
	if h == nil {
		return nil
	}
	test := []string{"CMD-SHELL", h.Command}
	switch {
	case h.Disabled:
		test = []string{"NONE"}
	case len(h.Exec) > 0:
		test = append([]string{"CMD"}, h.Exec...)
	case h.Command == "":
		test = nil // the image's
	}
	return Object{"Test": test, "Interval": h.Interval.Nanoseconds(), "Timeout": h.Timeout.Nanoseconds(), "StartPeriod": h.StartPeriod.Nanoseconds(), "Retries": h.Retries}
}

// healthNow is nothing, which a template can ask for, where there is no check.
func healthNow(h string) any {
	if h == "" {
		return nil
	}
	return Object{"Status": h}
}

// orEmpty is m, and never nil: {{range}} and {{index}} work on it.
func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}

func restartPolicy(s string) Object {
	policy, most, _ := spec.ParseRestart(s)
	return Object{"Name": cmp.Or(policy, spec.RestartNo), "MaximumRetryCount": most}
}

func taskSpecView(t spec.TaskSpec) Object {
	return Object{
		"ContainerSpec": Object{
			"Image": t.Image, "Labels": orEmpty(t.Labels), "Command": t.Entrypoint, "Args": t.Command, "Hostname": t.Hostname, "Env": t.Env, "Dir": t.Dir, "User": t.User,
			"Groups": t.Groups, "StopSignal": t.StopSignal, "StopGracePeriod": t.Grace().Nanoseconds(), "Mounts": mounts(t.Mounts), "Hosts": t.ExtraHosts,
			"DNSConfig": Object{"Nameservers": t.DNS, "Search": t.DNSSearch, "Options": t.DNSOptions},
			"Secrets":   blobs(spec.KindSecret, t.Secrets, t.Image != ""), "Configs": blobs(spec.KindConfig, t.Configs, t.Image != ""),
			"Healthcheck": healthcheck(t.Health), "Init": t.Init, "ReadOnly": t.ReadOnly, "CapabilityAdd": t.CapAdd, "CapabilityDrop": t.CapDrop, "Sysctls": orEmpty(t.Sysctls), "TTY": t.TTY,
		},
		"Resources": resources(t.Resources),
		"LogDriver": Object{"Name": cmp.Or(t.Log.Driver, "json-file"), "Options": t.Log.Options()},
	}
}

func serviceSpecView(s spec.ServiceSpec) Object {
	t := taskSpecView(s.Task)
	nets := []Object{}
	for _, n := range s.Networks {
		nets = append(nets, Object{"Target": n.Network, "Aliases": n.Aliases})
	}
	t["Networks"], t["ForceUpdate"] = nets, s.ForceUpdate
	t["RestartPolicy"] = Object{"Condition": cmp.Or(s.RestartCondition, spec.RestartAny), "Delay": s.RestartDelay.Nanoseconds(), "MaxAttempts": s.RestartMax, "Window": s.RestartWindow.Nanoseconds()}
	prefs := []Object{}
	for _, d := range s.Spread {
		prefs = append(prefs, Object{"Spread": Object{"SpreadDescriptor": d}})
	}
	t["Placement"] = Object{"Constraints": s.Constraints, "Preferences": prefs, "MaxReplicas": s.MaxPerNode}
	mode := Object{"Replicated": Object{"Replicas": s.Replicas}}
	switch s.Mode {
	case spec.ModeGlobal:
		mode = Object{"Global": Object{}}
	case spec.ModeReplicatedJob:
		mode = Object{"ReplicatedJob": Object{"MaxConcurrent": cmp.Or(s.MaxConcurrent, s.Replicas), "TotalCompletions": s.Replicas}}
	case spec.ModeGlobalJob:
		mode = Object{"GlobalJob": Object{}}
	}
	return Object{"Name": s.Name, "Labels": orEmpty(s.Labels), "TaskTemplate": t, "Mode": mode,
		"UpdateConfig": policy(s.UpdatePolicy()), "RollbackConfig": policy(s.RollbackPolicy()), "Networks": nets,
		"EndpointSpec": Object{"Mode": s.EndpointMode, "Ports": ports(s.Ports)}}
}

// withPrefix is an address with the prefix length of the subnet that it is in.
func withPrefix(a netip.Addr, subnets []string) string {
	for _, s := range subnets {
		if p, err := netip.ParsePrefix(s); err == nil && p.Contains(a) {
			return netip.PrefixFrom(a, p.Bits()).String()
		}
	}
	return a.String()
}

// ServiceView is a service as Docker's templates know it. nets are the networks of its
// virtual IPs.
func ServiceView(w *shoalv1.Service, nets []*shoalv1.Network) (Object, error) {
	s, err := api.ToService(w)
	if err != nil {
		return nil, err
	}
	vips := []Object{}
	for _, v := range s.VIPs {
		for _, a := range v.Addrs {
			i := slices.IndexFunc(nets, func(n *shoalv1.Network) bool { return n.Id == v.Network })
			var subnets []string
			if i >= 0 {
				subnets = nets[i].Subnets
			}
			vips = append(vips, Object{"NetworkID": v.Network, "Addr": withPrefix(a, subnets)})
		}
	}
	out := Object{"ID": s.ID, "Version": Object{"Index": s.Version}, "CreatedAt": Time(s.Created), "UpdatedAt": Time(s.Created), "Spec": serviceSpecView(s.Spec),
		"Endpoint":      Object{"Spec": Object{"Mode": s.Spec.EndpointMode, "Ports": ports(s.Spec.Ports)}, "Ports": ports(s.Ports), "VirtualIPs": vips},
		"ServiceStatus": Object{"RunningTasks": w.Running, "DesiredTasks": w.Desired},
		"PreviousSpec":  nil, "UpdateStatus": nil} // so that {{if .UpdateStatus}} asks for it
	if s.Previous != nil {
		out["PreviousSpec"] = serviceSpecView(*s.Previous)
	}
	if u := s.Update; u != nil {
		out["UpdateStatus"] = Object{"State": u.State, "StartedAt": Time(u.StartedAt), "CompletedAt": Time(u.CompletedAt), "Message": u.Message}
		if u.StartedAt > 0 {
			out["UpdatedAt"] = Time(u.StartedAt)
		}
	}
	return out, nil
}

// Scope is where Docker says that a network of a driver is known.
func Scope(driver string) string {
	if driver == spec.DriverOverlay {
		return "swarm"
	}
	return "local"
}

// Arch is a machine as Docker's nodes name it (uname -m).
func Arch(goarch string) string {
	return cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[goarch], goarch)
}

// NodeView is a node as Docker's templates know it.
func NodeView(w *shoalv1.NodeInfo) (Object, error) {
	n, err := api.ToNode(w)
	if err != nil {
		return nil, err
	}
	os, arch, _ := strings.Cut(n.Platform, "/")
	out := Object{"ID": n.ID, "Version": Object{"Index": n.Version}, "CreatedAt": Time(n.Created), "UpdatedAt": Time(n.Created),
		"Spec":        Object{"Name": n.Name, "Role": n.Role, "Availability": n.Availability, "Labels": orEmpty(n.Labels)},
		"Description": Object{"Hostname": n.Name, "Platform": Object{"OS": os, "Architecture": Arch(arch)}, "Resources": Object{"NanoCPUs": n.NanoCPUs, "MemoryBytes": n.Memory}, "Engine": Object{"EngineVersion": n.Build, "Labels": orEmpty(n.EngineLabels)}},
		"Status":      Object{"State": n.Status, "Addr": n.Addr.String(), "Message": n.Message}}
	if n.Role == spec.RoleManager {
		reach := "reachable"
		if n.Status != spec.NodeReady {
			reach = "unreachable"
		}
		out["ManagerStatus"] = Object{"Leader": w.Leader, "Reachability": reach, "Addr": netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String()}
	}
	return out, nil
}

// NetworkView is a network, with those tasks that are on it, as Docker's templates know it.
func NetworkView(w *shoalv1.Network, tasks []*shoalv1.Task) (Object, error) {
	n, err := api.ToNetwork(w)
	if err != nil {
		return nil, err
	}
	cfg, six := []Object{}, false
	for i, s := range n.Subnets {
		c := Object{"Subnet": s.String(), "Gateway": "", "IPRange": ""}
		if i < len(n.Gateways) {
			c["Gateway"] = n.Gateways[i].String()
		}
		for _, r := range n.IPRanges {
			if s.Contains(r.Addr()) {
				c["IPRange"] = r.String()
			}
		}
		cfg, six = append(cfg, c), six || s.Addr().Is6()
	}
	on := Object{}
	for _, t := range tasks {
		for _, a := range t.Attachments {
			if a.Network != n.ID {
				continue
			}
			c := Object{"Name": t.Name, "EndpointID": t.Id, "MacAddress": "", "IPv4Address": "", "IPv6Address": ""}
			for _, text := range a.Addrs {
				if ip, err := netip.ParseAddr(text); err == nil {
					c[map[bool]string{true: "IPv4Address", false: "IPv6Address"}[ip.Is4()]] = withPrefix(ip, w.Subnets)
				}
			}
			on[t.Id] = c
		}
	}
	return Object{"Name": n.Name, "Id": n.ID, "Created": Time(n.Created), "Scope": Scope(n.Driver), "Driver": n.Driver, "EnableIPv4": true, "EnableIPv6": six,
		"IPAM": Object{"Driver": "default", "Config": cfg, "Options": nil}, "Internal": n.Internal, "Attachable": !n.Unattachable, "Ingress": false, "Containers": on,
		"Options": orEmpty(n.Options), "Labels": orEmpty(n.Labels)}, nil
}

// ContainerState is a task's state as a container's.
func ContainerState(t *shoalv1.Task) string {
	switch st, _ := spec.ParseTaskState(t.GetStatus().GetState()); {
	case st.Ended() && t.Run == 0 && t.GetStatus().GetMessage() == spec.NeverStarted:
		return "created"
	case st.Ended():
		return "exited"
	case st >= spec.TaskStarting && t.GetStatus().GetPaused():
		return "paused"
	case st >= spec.TaskStarting:
		return "running"
	}
	return "created"
}

// ContainerStatus is a container's status in docker ps: "Up 3 minutes (healthy)".
func ContainerStatus(t *shoalv1.Task) string {
	st := t.GetStatus()
	switch ContainerState(t) {
	case "exited":
		return fmt.Sprintf("Exited (%d) %s", st.GetExitCode(), units.HumanDuration(time.Since(time.UnixMilli(st.GetAtMs())))+" ago")
	case "running", "paused":
		since := t.CreatedMs
		if t.Run > 0 {
			since = max(since, st.GetAtMs())
		}
		up := "Up " + units.HumanDuration(time.Since(time.UnixMilli(since)))
		switch h := st.GetHealth(); {
		case st.GetPaused():
			return up + " (Paused)"
		case h == "":
			return up
		case h == spec.HealthStarting:
			return up + " (health: starting)"
		default:
			return up + " (" + h + ")"
		}
	}
	return "Created"
}

// TaskView has the fields of a container and of a task of Swarm's: no name is in
// both with another meaning, but for Spec and Status, which are a task's.
func TaskView(w *shoalv1.Task, nodes, nets client.Names) (Object, error) {
	t, err := api.ToTask(w)
	if err != nil {
		return nil, err
	}
	on, attached, first := Object{}, []Object{}, ""
	for _, a := range t.Attachments {
		v4, v6 := "", ""
		var all []string
		for _, ip := range a.Addrs {
			all = append(all, ip.String())
			if ip.Is4() {
				v4 = cmp.Or(v4, ip.String())
			} else {
				v6 = cmp.Or(v6, ip.String())
			}
		}
		first = cmp.Or(first, v4)
		on[nets.Of(a.Network)] = Object{"NetworkID": a.Network, "EndpointID": t.ID, "IPAddress": v4, "GlobalIPv6Address": v6, "Aliases": a.Aliases}
		attached = append(attached, Object{"Network": Object{"ID": a.Network, "Spec": Object{"Name": nets.Of(a.Network)}}, "Addresses": all})
	}
	state := ContainerState(w)
	return Object{
		"Id": t.ID, "ID": t.ID, "Name": "/" + t.Name, "Created": Time(t.Created), "CreatedAt": Time(t.Created), "Version": Object{"Index": t.Version}, "Image": t.Spec.Image,
		"State": Object{"Status": state, "Running": state == "running" || state == "paused", "Paused": state == "paused", "Restarting": false, "OOMKilled": strings.Contains(t.Status.Message, "out of memory"),
			"Dead": false, "Pid": t.Status.PID, "ExitCode": t.Status.ExitCode, "Error": t.Status.Message, "Health": healthNow(t.Status.Health)},
		"Config": Object{"Hostname": cmp.Or(t.Spec.Hostname, t.Name), "User": t.Spec.User, "Env": t.Spec.Env, "Cmd": t.Spec.Command, "Entrypoint": t.Spec.Entrypoint, "Image": t.Spec.Image,
			"WorkingDir": t.Spec.Dir, "Labels": orEmpty(t.Spec.Labels), "Tty": t.Spec.TTY, "StopSignal": t.Spec.StopSignal, "Healthcheck": healthcheck(t.Spec.Health)},
		"HostConfig": Object{"NanoCpus": t.Spec.Resources.NanoCPUs, "Memory": t.Spec.Resources.Memory, "MemorySwap": t.Spec.Resources.MemorySwap, "PidsLimit": t.Spec.Resources.PidsLimit(),
			"Privileged": t.Spec.Privileged, "ReadonlyRootfs": t.Spec.ReadOnly, "AutoRemove": t.Spec.AutoRemove, "RestartPolicy": restartPolicy(t.Spec.Restart), "NetworkMode": networkMode(t, nets.Of),
			"LogConfig": Object{"Type": cmp.Or(t.Spec.Log.Driver, "json-file"), "Config": t.Spec.Log.Options()},
			"CapAdd":    t.Spec.CapAdd, "CapDrop": t.Spec.CapDrop},
		"Mounts":          mounts(t.Spec.Mounts),
		"NetworkSettings": Object{"IPAddress": first, "Networks": on},
		"ServiceID":       t.Service, "Slot": t.Slot, "NodeID": t.Node, "Node": Object{"Name": nodes[t.Node]}, "DesiredState": t.Desired, "NetworksAttachments": attached,
		"Spec": taskSpecView(t.Spec),
		"Status": Object{"State": t.Status.State.String(), "Timestamp": Time(t.Status.At), "Message": t.Status.Message, "Err": t.Status.Message,
			"ContainerStatus": Object{"ContainerID": t.ID, "PID": t.Status.PID, "ExitCode": t.Status.ExitCode}},
	}, nil
}

// networkMode says where a task's network is from; "" if it has none.
func networkMode(t spec.Task, name func(network string) string) string {
	switch {
	case t.Spec.NetworkOf != "":
		return spec.SharedNetwork + t.Spec.NetworkOf
	case len(t.Attachments) > 0:
		return name(t.Attachments[0].Network)
	}
	return ""
}
