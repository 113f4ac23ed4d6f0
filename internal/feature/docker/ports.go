package docker

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// namedPorts returns the ports that a service publishes, with the names that its client has given them.
func namedPorts(published []spec.Port, asked []swarm.PortConfig) []swarm.PortConfig {
	out, asked := portConfigs(published), slices.Clone(asked)
	for _, chosen := range []bool{true, false} { // a port with a free number takes one of the names that are left
		for i, p := range out {
			j := slices.IndexFunc(asked, func(a swarm.PortConfig) bool {
				return a.TargetPort == p.TargetPort && a.Protocol == p.Protocol &&
					(chosen && a.PublishedPort == p.PublishedPort || !chosen && a.PublishedPort == 0 && p.Name == "")
			})
			if j >= 0 {
				out[i].Name = asked[j].Name
				asked = slices.Delete(asked, j, j+1)
			}
		}
	}
	return out
}

// taskPorts returns the ports that a task publishes on its node: its own, and while it runs those of its service.
// Monitoring finds its targets there.
func taskPorts(w *shoalv1.Task, own []spec.Port, of *shoalv1.Service) []swarm.PortConfig {
	if of == nil || !HasContainer(w) || client.Ended(w) {
		return portConfigs(own)
	}
	all, _ := api.ToPorts(of.GetPorts()) // the task is worth showing without them
	return slices.DeleteFunc(portConfigs(all), func(p swarm.PortConfig) bool {
		return p.PublishMode != swarm.PortConfigPublishModeHost
	})
}
