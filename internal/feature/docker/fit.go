package docker

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// A swarm accepts settings that have no effect there, or that contradict each other. Shoal's own commands reject
// these. The functions in this file change them to what a swarm does with them, so that the service runs.

// warner records a warning.
type warner = func(format string, args ...any)

// fit changes the settings of a service that a swarm accepts and [spec.ServiceSpec.Validate] doesn't.
func fit(s *spec.ServiceSpec, warn warner) {
	fitScheduling(s, warn)
	fitResources(&s.Task.Resources, warn)
	fitAttachments(s, warn)
	fitNames(&s.Task, warn)
	for i := range s.Task.Mounts {
		fitVolume(&s.Task.Mounts[i], warn)
	}
	s.Task.Sysctls = withoutKeys(s.Task.Sysctls, func(key, value string) bool {
		wrong := check(spec.TaskSpec{Container: spec.Container{Sysctls: map[string]string{key: value}}}) != nil
		if wrong {
			warn("sysctl %s is ignored, because it applies to the whole node: set it on the nodes", key)
		}
		return wrong
	})
}

// check validates the only setting that a task has.
func check(t spec.TaskSpec) error {
	t.Image = "image"
	return t.Validate()
}

// validItems returns the items of a list that pass a check, and warns of the others. It doesn't change the list.
func validItems[T any](list []T, what string, warn warner, check func(T) error) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool {
		err := check(item)
		if err != nil {
			warn("%s %v is ignored: %v", what, item, err)
		}
		return err != nil
	})
}

// withoutKeys returns a copy of a map without some entries. It asks about them in the order of their keys.
func withoutKeys(m map[string]string, drop func(key, value string) bool) map[string]string {
	out := maps.Clone(m)
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if drop(k, m[k]) {
			delete(out, k)
		}
	}
	return out
}

// labelPrefixRE finds the beginning of a node's label in any case.
var labelPrefixRE = regexp.MustCompile(`(?i)^(node|engine)\.labels\.`)

func fitScheduling(s *spec.ServiceSpec, warn warner) {
	s.RestartCondition = strings.ReplaceAll(strings.ToLower(s.RestartCondition), "_", "-")
	if s.Job() && s.RestartCondition == spec.RestartAny { // what has completed is not started again there, either
		s.RestartCondition = spec.RestartOnFailure
	}
	if r := s.Rollback; r != nil && r.FailureAction == spec.FailureRollback {
		warn("the failure action rollback is ignored for rollbacks: a rollback that fails pauses, as on a swarm")
		r.FailureAction = spec.FailurePause
	}
	if s.Global() && s.MaxPerNode != 0 {
		warn("the maximum of replicas per node is ignored: mode %s runs one task on each node", s.Mode)
		s.MaxPerNode = 0
	}
	var spread []string
	for _, d := range s.Spread {
		if d = labelPrefixRE.ReplaceAllStringFunc(d, strings.ToLower); spec.ValidateSpread(d) == nil {
			spread = append(spread, d)
			continue
		}
		warn("placement preference spread=%s is ignored, as on a swarm: replicas are always spread over the nodes, "+
			"and a preference needs a label like node.labels.zone", d)
	}
	s.Spread = spread
}

func fitResources(r *spec.Resources, warn warner) {
	for _, v := range []struct {
		what string
		cpus *int64
	}{{"limit", &r.NanoCPUs}, {"reservation", &r.ReserveNanoCPUs}} {
		if *v.cpus > 0 && *v.cpus < spec.MinNanoCPUs {
			warn("the CPU %s of %s is raised to the minimum of %s", v.what, spec.FormatCPUs(*v.cpus),
				spec.FormatCPUs(spec.MinNanoCPUs))
			*v.cpus = spec.MinNanoCPUs
		}
	}
	if r.NanoCPUs > 0 && r.ReserveNanoCPUs > r.NanoCPUs {
		warn("the CPU reservation of %s is lowered to the limit of %s, which a task can't exceed",
			spec.FormatCPUs(r.ReserveNanoCPUs), spec.FormatCPUs(r.NanoCPUs))
		r.ReserveNanoCPUs = r.NanoCPUs
	}
	if r.Memory > 0 && r.ReserveMemory > r.Memory {
		warn("the memory reservation of %d bytes is lowered to the limit of %d, which a task can't exceed",
			r.ReserveMemory, r.Memory)
		r.ReserveMemory = r.Memory
	}
}

func fitAttachments(s *spec.ServiceSpec, warn warner) {
	// The names of these networks are also their IDs.
	unwired := func(a spec.NetworkAttachment) bool {
		return a.Network == spec.HostNetwork || a.Network == spec.NoneNetwork
	}
	mixed := slices.ContainsFunc(s.Networks, func(a spec.NetworkAttachment) bool { return !unwired(a) })
	var out []spec.NetworkAttachment
	for _, a := range s.Networks {
		a.Aliases = validItems(a.Aliases, "alias", warn, func(alias string) error {
			if unwired(a) {
				return fmt.Errorf("network %s has no names", a.Network)
			}
			return spec.ValidateName("alias", alias)
		})
		if unwired(a) && mixed {
			warn("network %s is ignored, because a task can't be on it and on other networks: remove it, or the others",
				a.Network)
			continue
		}
		out = append(out, a)
	}
	if s.Networks = out; len(out) > 0 && !mixed && len(s.Ports) > 0 {
		warn("the published ports are ignored: network %s has no ports to forward to", out[0].Network)
		s.Ports = nil
	}
}

// actionRE finds the actions of a template.
var actionRE = regexp.MustCompile(`\{\{.*?\}\}`)

// fitNames drops the host names and the settings of DNS that Docker writes into a container without a check.
func fitNames(t *spec.TaskSpec, warn warner) {
	if t.Hostname != "" && !strings.Contains(actionRE.ReplaceAllString(t.Hostname, ""), "{{") {
		if spec.ValidateHostname(actionRE.ReplaceAllString(t.Hostname, "x")) != nil {
			warn("hostname %q is ignored: use up to 64 letters, digits, '-', '_' and '.', "+
				"with a letter or digit at both ends of each label", t.Hostname)
			t.Hostname = ""
		}
	}
	t.ExtraHosts = validItems(t.ExtraHosts, "extra host", warn, func(h string) error {
		return check(spec.TaskSpec{ExtraHosts: []string{h}})
	})
	t.DNS = validItems(t.DNS, "DNS server", warn, func(a netip.Addr) error {
		return check(spec.TaskSpec{DNS: []netip.Addr{a}})
	})
	t.DNSSearch = validItems(t.DNSSearch, "search domain", warn, func(d string) error {
		return check(spec.TaskSpec{DNSSearch: []string{d}})
	})
}

func fitVolume(m *spec.Mount, warn warner) {
	if spec.VolumePlugin(m.Driver) != "" {
		return
	}
	m.DriverOpts = withoutKeys(m.DriverOpts, func(key, _ string) bool {
		if key == "size" {
			warn("the option size of volume %s is ignored: the volume can fill the node's file system", m.Source)
		}
		return key == "size"
	})
	// The kernel ignores the type of a bind.
	if kind := m.DriverOpts["type"]; spec.VolumeBind(m.DriverOpts) && spec.ValidateVolumeOptions(m.DriverOpts) != nil &&
		kind != "bind" {
		m.DriverOpts["type"] = "none"
	}
}
