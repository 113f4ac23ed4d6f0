package api

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// containerFilter returns a function that tells which containers the filters of docker ps select. all has the
// containers, newest first.
func containerFilter(
	f filters, all []containers.Container, images func() imageSet,
) (func(containers.Container, container.Summary) bool, error) {
	if err := checkContainerFilters(f); err != nil {
		return nil, err
	}
	between, err := containersBetween(f, all)
	if err != nil {
		return nil, err
	}
	isTask, asked := f.flag("is-task")
	return func(c containers.Container, d container.Summary) bool {
		var networks, ids, volumes []string
		for name, e := range d.NetworkSettings.Networks {
			networks, ids = append(networks, name), append(ids, e.NetworkID)
		}
		for _, m := range d.Mounts {
			volumes = append(volumes, cmp.Or(m.Name, m.Source), m.Destination)
		}
		hasExited := !c.Active() && c.Life.GetStartedNs() != 0
		return between[d.ID] && (f.prefix("id", d.ID) || f.is("id", spec.LongID(d.ID))) && f.part("name", d.Names...) && f.labels("label", d.Labels) &&
			f.is("status", string(d.State)) && f.is("health", string(c.Health())) && f.is("volume", volumes...) &&
			f.is("isolation", "default") && (!asked || isTask == (c.GetService() != "")) &&
			(f.is("network", networks...) || f.prefix("network", ids...)) && hasPorts(f, d.Ports) &&
			f.any("exited", func(want string) bool {
				code, _ := strconv.Atoi(want)
				return hasExited && code == int(c.Life.GetExitCode())
			}) &&
			f.any("ancestor", func(want string) bool { return images().descends(d.ImageID, want) })
	}, nil
}

func checkContainerFilters(f filters) error {
	for key, valid := range map[string]func(string) error{
		"status":  func(v string) error { return container.ValidateContainerState(container.ContainerState(v)) },
		"health":  func(v string) error { return container.ValidateHealthStatus(container.HealthStatus(v)) },
		"exited":  func(v string) error { _, err := strconv.Atoi(v); return err },
		"publish": func(v string) error { _, err := network.ParsePortRange(v); return err },
		"expose":  func(v string) error { _, err := network.ParsePortRange(v); return err },
	} {
		for _, v := range f[key] {
			if err := valid(v); err != nil {
				return status(http.StatusBadRequest, "invalid filter '%s=%s': %v", key, v, err)
			}
		}
	}
	return f.checkFlags("is-task")
}

// containersBetween returns the IDs of the containers that the filters before and since leave.
func containersBetween(f filters, all []containers.Container) (map[string]bool, error) {
	from, to := 0, len(all)
	for _, key := range []string{"before", "since"} {
		for _, ref := range f[key] {
			c, err := containers.Pick(all, ref)
			if err != nil {
				return nil, absent(err, "No such container: %s", ref)
			}
			at := slices.IndexFunc(all, func(o containers.Container) bool { return o.Task == c.Task })
			if key == "before" {
				from = max(from, at+1)
			} else {
				to = min(to, at)
			}
		}
	}
	out := map[string]bool{}
	for i := from; i < to; i++ {
		out[all[i].GetId()] = true
	}
	return out, nil
}

// hasPorts reports whether a container has a port that the filter publish or the filter expose asks for.
func hasPorts(f filters, ports []container.PortSummary) bool {
	within := func(port uint16, protocol string) func(string) bool {
		return func(want string) bool {
			r, _ := network.ParsePortRange(want)
			return port >= r.Start() && port <= r.End() && strings.EqualFold(string(r.Proto()), protocol)
		}
	}
	return len(f["publish"])+len(f["expose"]) == 0 || slices.ContainsFunc(ports, func(p container.PortSummary) bool {
		return p.PublicPort != 0 && slices.ContainsFunc(f["publish"], within(p.PublicPort, p.Type)) ||
			slices.ContainsFunc(f["expose"], within(p.PrivatePort, p.Type))
	})
}
