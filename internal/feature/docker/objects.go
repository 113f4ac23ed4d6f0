package docker

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/spec"
)

// instant is a moment of the API's, in milliseconds; 0 is none.
func instant(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

func meta(version uint64, created, updated int64) swarm.Meta {
	return swarm.Meta{Version: swarm.Version{Index: version}, CreatedAt: instant(created), UpdatedAt: instant(cmp.Or(updated, created))}
}

// Networks finds networks by ID.
type Networks map[string]*shoalv1.Network

// NetworksOf makes Networks of a list.
func NetworksOf(list []*shoalv1.Network) Networks {
	out := Networks{}
	for _, n := range list {
		out[n.Id] = n
	}
	return out
}

// prefix is an address with the length of the subnet that it is in, as Docker writes those
// of services and tasks.
func (n Networks) prefix(network string, a netip.Addr) netip.Prefix {
	for _, s := range n[network].GetSubnets() {
		if p, err := netip.ParsePrefix(s); err == nil && p.Contains(a) {
			return netip.PrefixFrom(a, p.Bits())
		}
	}
	return netip.PrefixFrom(a, a.BitLen())
}

// Service is a service as Docker's API has it.
func Service(w *shoalv1.Service, nets Networks) (swarm.Service, error) {
	s, err := api.ToService(w)
	if err != nil {
		return swarm.Service{}, err
	}
	out := serviceOf(s, w.Revision, nets)
	asPosted(&out.Spec, s.Spec, nets)
	if s.Previous != nil {
		asPosted(out.PreviousSpec, *s.Previous, nets)
	}
	return out, nil
}

// asPosted takes out of a spec what its client had left out, and what Shoal has only filled in.
func asPosted(out *swarm.ServiceSpec, s spec.ServiceSpec, nets Networks) {
	var posted swarm.ServiceSpec
	if json.Unmarshal([]byte(s.Docker), &posted) != nil {
		return
	}
	if on := s.Networks; len(posted.TaskTemplate.Networks) == 0 && len(on) == 1 && len(on[0].Aliases) == 0 &&
		nets[on[0].Network].GetName() == spec.DefaultNetwork {
		out.TaskTemplate.Networks = nil
	}
	if posted.EndpointSpec == nil && len(s.Ports) == 0 && s.EndpointMode != spec.EndpointModeDNSRR {
		out.EndpointSpec = nil
	}
}

func serviceOf(s spec.Service, revision uint64, nets Networks) swarm.Service {
	out := swarm.Service{ID: s.ID, Meta: meta(s.Version, s.Created, s.Updated), Spec: shown(s.Spec)}
	if s.Previous != nil {
		p := shown(*s.Previous)
		out.PreviousSpec = &p
	}
	out.Endpoint = swarm.Endpoint{Spec: *out.Spec.EndpointSpec, Ports: namedPorts(s.Ports, out.Spec.EndpointSpec.Ports)}
	for _, v := range s.VIPs {
		for _, a := range v.Addrs {
			out.Endpoint.VirtualIPs = append(out.Endpoint.VirtualIPs, swarm.EndpointVirtualIP{NetworkID: v.Network, Addr: nets.prefix(v.Network, a)})
		}
	}
	if u := s.Update; u != nil {
		started := instant(u.StartedAt)
		out.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateState(u.State), StartedAt: &started, Message: printable.Line(u.Message)}
		if u.CompletedAt > 0 {
			done := instant(u.CompletedAt)
			out.UpdateStatus.CompletedAt = &done
		}
		if u.StartedAt > s.Updated {
			out.UpdatedAt = started
		}
	}
	if s.Spec.Job() {
		out.JobStatus = &swarm.JobStatus{JobIteration: swarm.Version{Index: revision}, LastExecution: out.UpdatedAt}
	}
	return out
}

// ServiceStatus is how many tasks a service has, for those who ask for it.
func ServiceStatus(w *shoalv1.Service) *swarm.ServiceStatus {
	count := func(n int32) uint64 { return uint64(max(n, 0)) }
	out := &swarm.ServiceStatus{RunningTasks: count(w.Running), DesiredTasks: count(w.Desired), CompletedTasks: count(w.Completed)}
	if s := w.GetSpec(); s.GetMode() == spec.ModeReplicatedJob { // as many as run at a time, also when all have completed
		out.DesiredTasks = count(cmp.Or(s.GetMaxConcurrent(), s.GetReplicas()))
	}
	return out
}

// taskState is a task's state in Docker's words.
func taskState(s spec.TaskState) swarm.TaskState {
	switch s {
	case spec.TaskStopping:
		return swarm.TaskStateRunning
	case spec.TaskLost:
		return swarm.TaskStateFailed
	}
	return swarm.TaskState(s.String())
}

// Task is a task as Docker's API has it. of is its service; nil of a task of its own.
func Task(w *shoalv1.Task, of *shoalv1.Service, nets Networks) (swarm.Task, error) {
	t, err := api.ToTask(w)
	if err != nil {
		return swarm.Task{}, err
	}
	return taskOf(w, t, of, nets), nil
}

// taskOf is Task for a message w that has been read as t.
func taskOf(w *shoalv1.Task, t spec.Task, of *shoalv1.Service, nets Networks) swarm.Task {
	out := swarm.Task{ID: t.ID, Meta: meta(t.Version, t.Created, t.Status.At), Annotations: swarm.Annotations{Name: t.Name, Labels: map[string]string{}}, Spec: taskSpec(t.Spec),
		ServiceID: t.Service, Slot: t.Slot, NodeID: t.Node, DesiredState: swarm.TaskState(t.Desired), Volumes: []swarm.VolumeAttachment{}}
	mode := spec.ServiceSpec{Mode: of.GetSpec().GetMode()}
	switch {
	case mode.Global():
		out.Slot = 0 // it is known by its node
	case mode.Job():
		out.Slot-- // those of jobs begin at 0
	}
	if mode.Job() {
		out.JobIteration = &swarm.Version{Index: w.Revision}
		if t.Desired == spec.DesiredRunning {
			out.DesiredState = swarm.TaskStateComplete
		}
	} else if t.Desired == spec.DesiredRunning && t.Status.State.Ended() { // schedulers take it for busy otherwise
		out.DesiredState = swarm.TaskStateShutdown
	}
	version := of.GetSpec()
	if w.Revision != of.GetRevision() && of.GetPreviousSpec() != nil {
		version = of.GetPreviousSpec()
	}
	out.Spec.ForceUpdate = version.GetForceUpdate()
	state := t.Status.State
	out.Status = swarm.TaskStatus{Timestamp: instant(cmp.Or(t.Status.At, t.Created)), State: taskState(state), Message: cmp.Or(t.Status.Message, state.String()),
		ContainerStatus: containerStatus(w), PortStatus: swarm.PortStatus{Ports: taskPorts(w, t.Ports, of)}}
	// A task that is well has no error: the client shows it in place of how far it is.
	if waitsItsTurn(w) {
		if !mode.Job() {
			out.DesiredState = swarm.TaskStateReady
		}
	} else if state == spec.TaskPending || state == spec.TaskFailed || state == spec.TaskRejected || state == spec.TaskLost {
		out.Status.Err = t.Status.Message
		switch why := causeof.Task(w); {
		case state != spec.TaskFailed:
		case unmade(w):
			out.Status.State = swarm.TaskStateRejected
		case why.Code == cause.Exited: // tools look for these words
			out.Status.Err = "task: non-zero exit (" + why.Arg(cause.ExitCode) + ")"
		}
	} else if w.VolumeNote != "" {
		out.Status.Err = w.VolumeNote // the only text that 'docker service ps' shows
	} else if f := findings.Of(w); f != nil && f.GetKind() == findings.Port && len(of.GetSpec().GetPorts()) > 1 {
		out.Status.Message = findings.Line(f) // stacks publish ports that a program may not use, like 443/udp
	} else if f != nil {
		out.Status.Err = findings.Line(f)
	}
	if out.Status.Err == "" && state == spec.TaskRunning {
		out.Status.Err = heldPort(of)
	}
	out.Status.Err, out.Status.Message = printable.Line(out.Status.Err), printable.Line(out.Status.Message) // docker prints them as they are
	for _, a := range t.Attachments {
		n := nets[a.Network]
		at := swarm.NetworkAttachment{Network: swarm.Network{ID: a.Network, Meta: meta(n.GetVersion(), n.GetCreatedMs(), 0), Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: n.GetName(), Labels: orEmpty(n.GetLabels())},
			DriverConfiguration: &swarm.Driver{Name: n.GetDriver()}, Attachable: !n.GetUnattachable() && (n.GetAsked() == nil || Attachable(n)), Scope: Scope(n.GetDriver())}}}
		for _, ip := range a.Addrs {
			at.Addresses = append(at.Addresses, nets.prefix(a.Network, ip))
		}
		out.NetworksAttachments = append(out.NetworksAttachments, at)
		out.Spec.Networks = append(out.Spec.Networks, swarm.NetworkAttachmentConfig{Target: a.Network, Aliases: a.Aliases})
	}
	return out
}

// HasContainer reports whether the program of a task runs or has run. Until then a swarm's task has no container.
func HasContainer(t *shoalv1.Task) bool {
	st := t.GetStatus()
	if !client.Ended(t) {
		return st.GetPid() > 0 || st.GetState() == spec.TaskRunning.String() || st.GetState() == spec.TaskStopping.String()
	}
	return t.GetNode() != "" && st.GetState() != spec.TaskRejected.String() && !unmade(t)
}

// unmade reports whether a task has ended before its container was made. A swarm calls that rejected.
func unmade(t *shoalv1.Task) bool {
	code, status := causeof.Task(t).Code, t.GetStatus().GetExitCode()
	ofProgram := status == 126 || status == 127 // it can't be executed, or isn't found
	return code == cause.NoImage || code == cause.CantStart && t.GetSpec().GetContainer().GetImage() != "" && !ofProgram
}

func containerStatus(t *shoalv1.Task) *swarm.ContainerStatus {
	switch st := t.GetStatus(); {
	case HasContainer(t):
		return &swarm.ContainerStatus{ContainerID: t.GetId(), PID: int(max(st.GetPid(), 0)), ExitCode: int(st.GetExitCode())}
	case client.Ended(t) && t.GetNode() != "":
		return &swarm.ContainerStatus{}
	}
	return nil
}

// waitsItsTurn reports whether a task only waits for another to end, for its image, or for the delay of a restart.
func waitsItsTurn(t *shoalv1.Task) bool {
	if t.GetStatus().GetState() != spec.TaskPending.String() || t.GetDesired() != spec.DesiredRunning {
		return false
	}
	why := causeof.Task(t)
	return why.Code == cause.WaitsForOld || why.Code == cause.WaitsForTurn || why.Code == cause.Progress || why.Arg(cause.Restart) != ""
}

// Node is a node as Docker's API has it.
func Node(w *shoalv1.NodeInfo) (swarm.Node, error) {
	n, err := api.ToNode(w)
	if err != nil {
		return swarm.Node{}, err
	}
	os, arch, _ := strings.Cut(n.Platform, "/")
	out := swarm.Node{ID: n.ID, Meta: meta(n.Version, n.Created, 0),
		Spec: swarm.NodeSpec{Annotations: swarm.Annotations{Labels: orEmpty(n.Labels)}, Role: swarm.NodeRole(n.Role), Availability: swarm.NodeAvailability(n.Availability)},
		Description: swarm.NodeDescription{Hostname: n.Name, Platform: swarm.Platform{OS: cmp.Or(os, "linux"), Architecture: Arch(arch)}, Resources: swarm.Resources{NanoCPUs: max(n.NanoCPUs, 0), MemoryBytes: max(n.Memory, 0)},
			Engine: swarm.EngineDescription{EngineVersion: n.Build, Labels: n.EngineLabels}},
		Status: swarm.NodeStatus{State: swarm.NodeState(n.Status), Message: n.Message, Addr: n.Addr.String()}}
	if n.Status != spec.NodeReady && n.Status != spec.NodeDown {
		out.Status.State = swarm.NodeStateUnknown
	}
	if n.Role == spec.RoleManager {
		out.ManagerStatus = &swarm.ManagerStatus{Leader: w.Leader, Reachability: swarm.ReachabilityReachable, Addr: api.OuterAddr(w)}
		if n.Status != spec.NodeReady {
			out.ManagerStatus.Reachability = swarm.ReachabilityUnreachable
		}
	}
	return out, nil
}

// networkOptions are those that a network was made with.
func networkOptions(n spec.Network) map[string]string {
	out := map[string]string{}
	maps.Copy(out, n.Options)
	if n.MTU > 0 {
		out[spec.OptMTUDocker] = strconv.Itoa(n.MTU)
	}
	return out
}

// Network is a network as Docker's API has it.
func Network(w *shoalv1.Network) (network.Network, error) {
	n, err := api.ToNetwork(w)
	if err != nil {
		return network.Network{}, err
	}
	if ids := slices.Sorted(maps.Keys(n.Configs)); len(ids) > 0 {
		c := n.Configs[ids[0]]
		n.Subnets, n.Gateways, n.IPRanges, n.Reserved, n.Options = c.Subnets, c.Gateways, c.IPRanges, c.Reserved, c.Options
	}
	out := network.Network{ConfigOnly: n.ConfigOnly(), ConfigFrom: network.ConfigReference{Network: n.ConfigFrom},
		Name: n.Name, ID: n.ID, Created: instant(n.Created), Scope: Scope(n.Driver), Driver: n.Driver, EnableIPv4: true, Internal: n.Internal, Attachable: !n.Unattachable,
		Options: networkOptions(n), Labels: orEmpty(n.Labels), IPAM: network.IPAM{Driver: "default", Options: n.IPAMOptions, Config: []network.IPAMConfig{}}}
	for i, s := range n.Subnets {
		c := network.IPAMConfig{Subnet: s}
		if i < len(n.Gateways) {
			c.Gateway = n.Gateways[i]
		}
		if j := slices.IndexFunc(n.IPRanges, func(r netip.Prefix) bool { return s.Contains(r.Addr()) }); j >= 0 {
			c.IPRange = n.IPRanges[j]
		}
		for name, a := range n.Reserved {
			if s.Contains(a) {
				if c.AuxAddress == nil {
					c.AuxAddress = map[string]netip.Addr{}
				}
				c.AuxAddress[name] = a
			}
		}
		out.IPAM.Config = append(out.IPAM.Config, c)
		out.EnableIPv6 = out.EnableIPv6 || s.Addr().Is6()
	}
	return out, nil
}

// NetworkInspect is a network with those tasks that are on it.
func NetworkInspect(w *shoalv1.Network, tasks []*shoalv1.Task) (network.Inspect, error) {
	n, err := Network(w)
	if err != nil {
		return network.Inspect{}, err
	}
	out, nets := network.Inspect{Network: n, Containers: map[string]network.EndpointResource{}}, Networks{w.Id: w}
	for _, t := range tasks {
		for _, a := range t.Attachments {
			if a.Network != w.Id {
				continue
			}
			e := network.EndpointResource{Name: t.Name, EndpointID: t.Id}
			for _, text := range a.Addrs {
				if ip, err := netip.ParseAddr(text); err == nil && ip.Is4() {
					e.IPv4Address = nets.prefix(w.Id, ip)
				} else if err == nil {
					e.IPv6Address = nets.prefix(w.Id, ip)
				}
			}
			out.Containers[t.Id] = e
		}
	}
	return out, nil
}

// Secret is a secret as Docker's API has it.
func Secret(b *shoalv1.Blob) swarm.Secret {
	return swarm.Secret{ID: b.Id, Meta: meta(b.Version, b.CreatedMs, b.UpdatedMs), Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: b.Name, Labels: orEmpty(b.Labels)}, Templating: templating(b)}}
}

func templating(b *shoalv1.Blob) *swarm.Driver {
	if b.Templating == "" {
		return nil
	}
	return &swarm.Driver{Name: b.Templating}
}

// Config is a config as Docker's API has it.
func Config(b *shoalv1.Blob) swarm.Config {
	return swarm.Config{ID: b.Id, Meta: meta(b.Version, b.CreatedMs, b.UpdatedMs), Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: b.Name, Labels: orEmpty(b.Labels)}, Data: b.Data, Templating: templating(b)}}
}
