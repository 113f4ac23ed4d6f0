package stack

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// swarmService is a service as a swarm returns it. A service that was posted before API 1.44 can have its
// networks beside its task template.
type swarmService struct {
	swarm.Service
	Spec struct {
		swarm.ServiceSpec
		Networks []swarm.NetworkAttachmentConfig
	}
}

// origin has what the services of a swarm refer to by ID.
type origin struct {
	nodes    map[string]string          // host names
	networks map[string]network.Inspect // also those that are not imported
	tasks    map[string][]swarm.Task    // by service
}

// adapt returns the spec that makes a service of the swarm do the same in another cluster. ok is false if the
// service is not to be imported.
func (o origin) adapt(s swarmService) (out swarm.ServiceSpec, warnings []string, ok bool) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	out = s.Spec.ServiceSpec
	t := &out.TaskTemplate
	t.ForceUpdate = 0
	if len(t.Networks) == 0 {
		t.Networks = s.Spec.Networks
	}
	onLAN := map[string]bool{} // by the names of the swarm's own networks
	for i, a := range t.Networks {
		n := o.networks[a.Target]
		t.Networks[i].Target = cmp.Or(n.Name, a.Target)
		if n.Name != spec.DriverBridge {
			onLAN[n.Name] = spec.OnLAN(n.Driver)
		}
	}
	publishes := out.EndpointSpec != nil && len(out.EndpointSpec.Ports) > 0
	t.Networks, warnings = docker.FitAttachments(t.Networks, publishes, func(name string) (bool, bool) {
		lan, exists := onLAN[name]
		return exists, lan
	})
	if publishes {
		keepPorts(out.EndpointSpec.Ports, s.Endpoint.Ports)
	}
	if t.Placement != nil {
		o.nameNodes(t.Placement.Constraints, warn)
	}
	ok = holdBack(&out, o.tasks[s.ID], warn)
	return out, warnings, ok
}

// keepPorts gives the ports without a number the ones that the swarm has chosen, which clients know.
func keepPorts(ports, chosen []swarm.PortConfig) {
	free := slices.DeleteFunc(slices.Clone(chosen), func(c swarm.PortConfig) bool {
		return c.PublishMode == swarm.PortConfigPublishModeHost || slices.ContainsFunc(ports, func(p swarm.PortConfig) bool {
			return p.PublishedPort == c.PublishedPort && cmp.Or(p.Protocol, network.TCP) == c.Protocol
		})
	})
	for i, p := range ports {
		j := slices.IndexFunc(free, func(c swarm.PortConfig) bool {
			return c.TargetPort == p.TargetPort && c.Protocol == cmp.Or(p.Protocol, network.TCP)
		})
		if j >= 0 && p.PublishedPort == 0 && p.PublishMode != swarm.PortConfigPublishModeHost {
			ports[i].PublishedPort = free[j].PublishedPort
			free = slices.Delete(free, j, j+1)
		}
	}
}

// nameNodes replaces the IDs of nodes in constraints by their names: a node has another ID in each cluster.
func (o origin) nameNodes(constraints []string, warn func(string, ...any)) {
	for i, text := range constraints {
		c, err := spec.ParseConstraint(text)
		if err != nil || c.Key != "node.id" {
			continue // the plan reports the error
		}
		name, op := o.nodes[strings.ToLower(c.Value)], "!="
		if c.Equal {
			op = "=="
		}
		if name == "" {
			warn("constraint %s names no node of the swarm, and none here: change it with 'shoal svc update'", text)
			continue
		}
		constraints[i] = "node.hostname" + op + name
		warn("constraint %s becomes %s: the node needs that name here", text, constraints[i])
	}
}

// holdBack keeps a service whose tasks have completed from running again, as it may be a migration. It returns
// false for a global service, which can't exist without running.
func holdBack(s *swarm.ServiceSpec, tasks []swarm.Task, warn func(string, ...any)) bool {
	job, restart := s.Mode.ReplicatedJob != nil || s.Mode.GlobalJob != nil, s.TaskTemplate.RestartPolicy
	if !job && (restart == nil || cmp.Or(restart.Condition, spec.RestartAny) == spec.RestartAny) {
		standBy(s, warn)
		return true
	}
	completed, active := false, false
	for _, t := range tasks {
		switch t.Status.State {
		case swarm.TaskStateComplete:
			completed = true
		case swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateShutdown, swarm.TaskStateOrphaned,
			swarm.TaskStateRemove:
		default:
			active = true
		}
	}
	none := uint64(0)
	switch {
	case active || !completed:
		standBy(s, warn)
		return true
	case s.Mode.ReplicatedJob != nil:
		s.Mode.ReplicatedJob.TotalCompletions = &none
	case s.Mode.Replicated != nil:
		s.Mode.Replicated.Replicas = &none
	default:
		warn("it has completed on the swarm, so it is not imported: create it to run it again")
		return false
	}
	warn("it has completed on the swarm, so it gets 0 replicas: %s runs it again", advice.RunJobAgain.For(s.Name))
	return true
}
