package docker

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"time"

	units "github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// Object is one of Docker's objects, by the names that its fields have in templates of
// people's scripts (API v1.44). The views of this file have every field that such a
// template may ask for, whether it is empty or not.
//
// A view is derived from the typed object that Docker's API returns, so a new field needs no line here. Some fields
// show Shoal's own value instead of the API's, and scripts rely on that.
type Object = map[string]any

// Time is an instant in Docker's JSON; 0 is none.
func Time(ms int64) string {
	if ms == 0 {
		return time.Time{}.Format(time.RFC3339Nano)
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano)
}

// orEmpty is m, and never nil: {{range}} and {{index}} work on it.
func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}

// ownPorts gives ports the modes that they have in Shoal.
func ownPorts(in []swarm.PortConfig, own []spec.Port) {
	for i, p := range own {
		in[i].PublishMode = swarm.PortConfigPublishMode(p.Mode)
	}
}

// ownTaskSpec changes Docker's form of a task's spec to the values that views show.
func ownTaskSpec(d *swarm.TaskSpec, t spec.TaskSpec) {
	c := d.ContainerSpec
	c.Hosts, c.CapabilityAdd, c.CapabilityDrop = t.ExtraHosts, t.CapAdd, t.CapDrop
	c.DNSConfig = cmp.Or(c.DNSConfig, &swarm.DNSConfig{})
	for i, r := range t.Secrets {
		c.Secrets[i].File.Name = r.Path(spec.KindSecret, t.Image != "")
	}
	for i, r := range t.Configs {
		c.Configs[i].File.Name = r.Path(spec.KindConfig, t.Image != "")
	}
	d.Resources.Limits.Pids, d.LogDriver = t.Resources.Pids, logDriver(t.Log)
}

func policyView(p spec.UpdateConfig) Object {
	p.Order = cmp.Or(p.Order, spec.StartFirst)
	return patched(objectOf(*updateConfig(p)), Object{"MaxFailureRatio": p.MaxFailureRatio})
}

func serviceSpecView(s spec.ServiceSpec) Object {
	d := serviceSpec(s)
	ownTaskSpec(&d.TaskTemplate, s.Task)
	ownPorts(d.EndpointSpec.Ports, s.Ports)
	r := d.TaskTemplate.RestartPolicy
	r.Condition = swarm.RestartPolicyCondition(cmp.Or(s.RestartCondition, spec.RestartAny))
	r.Delay, r.Window = &s.RestartDelay, &s.RestartWindow
	mode := objectOf(d.Mode)
	maps.DeleteFunc(mode, func(_ string, v any) bool { return v == nil })
	out, v := objectOf(d), spec.Service{Spec: s}
	out["Mode"], out["Networks"] = mode, untyped(reflect.ValueOf(d.TaskTemplate.Networks))
	out["UpdateConfig"], out["RollbackConfig"] = policyView(v.Shown(false)), policyView(v.Shown(true))
	return patched(out, Object{"EndpointSpec": Object{"Mode": s.EndpointMode}})
}

// ServiceView is a service as Docker's templates know it. nets are the networks of its
// virtual IPs.
func ServiceView(w *shoalv1.Service, nets []*shoalv1.Network) (Object, error) {
	s, err := api.ToService(w)
	if err != nil {
		return nil, err
	}
	d := serviceOf(s, w.Revision, NetworksOf(nets))
	ownPorts(d.Endpoint.Ports, s.Ports)
	d.ServiceStatus = ServiceStatus(w)
	own := serviceSpecView(s.Spec)
	out := objectOf(d)
	if out["Spec"] = own; s.Previous != nil {
		out["PreviousSpec"] = serviceSpecView(*s.Previous)
	}
	if u := s.Update; u != nil {
		patched(out, Object{"UpdateStatus": Object{"CompletedAt": Time(u.CompletedAt)}})
	}
	return patched(out, Object{
		"Endpoint":      Object{"Spec": own["EndpointSpec"]},
		"ServiceStatus": Object{"DesiredTasks": w.Desired},
	}), nil
}

// Scope is where Docker says that a network of a driver is known.
func Scope(driver string) string {
	if driver == spec.DriverOverlay || spec.OnLAN(driver) {
		return "swarm"
	}
	return "local"
}

// Arch is a machine as Docker's nodes name it (uname -m).
func Arch(goarch string) string {
	return cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64", "arm": "armv7l"}[goarch], goarch)
}

// NodeView is a node as Docker's templates know it.
func NodeView(w *shoalv1.NodeInfo) (Object, error) {
	d, err := Node(w)
	if err != nil {
		return nil, err
	}
	d.Spec.Name, d.Status.State = w.Name, swarm.NodeState(w.Status)
	d.Description.Platform.OS, _, _ = strings.Cut(w.Platform, "/")
	return objectOf(d), nil
}

// NetworkView is a network, with those tasks that are on it, as Docker's templates know it.
func NetworkView(w *shoalv1.Network, tasks []*shoalv1.Task) (Object, error) {
	d, err := NetworkInspect(w, tasks)
	if err != nil {
		return nil, err
	}
	d.Options = w.Options
	return patched(objectOf(d), Object{"IPAM": Object{"Options": nil}}), nil
}

// ContainerState is a task's state as a container's.
func ContainerState(t *shoalv1.Task) string {
	switch st, _ := spec.ParseTaskState(t.GetStatus().GetState()); {
	case st.Ended() && t.Run == 0 && causeof.Task(t).Code == cause.NeverStarted:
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
	d, box := taskOf(w, t, nil, nil), containerOf(w, t, nil, nil)
	ownTaskSpec(&d.Spec, t.Spec)
	d.Status.State, d.Status.Timestamp = swarm.TaskState(t.Status.State.String()), instant(t.Status.At)
	d.Status.Message, d.Status.Err = t.Status.Message, t.Status.Message
	d.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: t.ID, PID: t.Status.PID, ExitCode: t.Status.ExitCode}
	box.Image, box.Config.Labels = t.Spec.Image, t.Spec.Labels
	box.State.Pid, box.State.Error = t.Status.PID, t.Status.Message
	box.HostConfig.NetworkMode = container.NetworkMode(networkMode(t, nets.Of))
	box.NetworkSettings.Networks = nil // they need the networks' subnets
	out := objectOf(d)
	maps.Copy(out, objectOf(box))
	mounts, _ := out["Mounts"].([]Object)
	for i, m := range t.Spec.Mounts {
		mounts[i]["Target"], mounts[i]["ReadOnly"] = m.Target, m.ReadOnly
	}
	out["Node"] = Object{"Name": nodes[t.Node]}
	return patched(out, attachmentsView(t, nets)), nil
}

// attachmentsView returns the fields of a task's view that describe its networks.
func attachmentsView(t spec.Task, nets client.Names) Object {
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
	return Object{"NetworkSettings": Object{"IPAddress": first, "Networks": on}, "NetworksAttachments": attached}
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
