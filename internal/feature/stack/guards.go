package stack

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// This file refuses the values that Shoal can't obey, and whose loss would open something or endanger data.

// sandbox handles runtime and userns_mode, whose usual values say what Shoal does anyway.
func (p *project) sandbox(name string, s map[string]any) error {
	runtime, _ := s["runtime"].(string)
	users, _ := s["userns_mode"].(string)
	delete(s, "runtime")
	delete(s, "userns_mode")
	switch {
	case slices.Contains([]string{"", "runc", "io.containerd.runc.v2"}, runtime):
	case runtime == "nvidia", strings.Contains(runtime, "wasm"): // the program fails without its card or its interpreter
		p.warnings = append(p.warnings, p.about(name, "runtime", "runtime %s is ignored: containers run with runc", runtime))
	default:
		return errors.New(p.about(name, "runtime", "runtime %s is not supported, and the program would run without its sandbox: "+
			"write 'runtime: runc' to accept that", runtime))
	}
	if users != "" && users != "host" {
		return errors.New(p.about(name, "userns_mode", "userns_mode %s is not supported, and the container's root would be the "+
			"node's: write 'userns_mode: host', and name another user with 'user:'", users))
	}
	return nil
}

// checkGuards fails for the settings that a deploy would drop to the harm of the stack.
func (f *File) checkGuards() error {
	var errs []error
	for _, name := range f.Project.ServiceNames() {
		errs = append(errs, f.located(name, f.checkHostPorts(f.Project.Services[name])))
	}
	for _, key := range f.usedNetworks() {
		errs = append(errs, f.checkNetworkOptions(key))
	}
	for _, key := range f.Project.VolumeNames() {
		errs = append(errs, f.checkVolumeOptions(key))
	}
	return errors.Join(errs...)
}

// checkObeyed fails for the settings that Docker's socket refuses, too.
func checkObeyed(s swarm.ServiceSpec) error {
	if r := docker.CheckService(s); r != nil {
		return wrong(r.Key, "%w", r)
	}
	return nil
}

// checkHostPorts fails if a service would lose the address of a port on the network host.
func (f *File) checkHostPorts(s types.ServiceConfig) error {
	for key := range s.Networks {
		n := f.Project.Networks[key]
		onHost := scoped("", key, n.Name, bool(n.External)) == spec.HostNetwork
		if onHost && len(s.Networks) == 1 && slices.ContainsFunc(s.Ports, hasAddress) {
			return wrong("ports", "a port has an address, but on the network host the program chooses its addresses itself: "+
				"remove the ports, or that network")
		}
	}
	return nil
}

func hasAddress(p types.ServicePortConfig) bool {
	a, err := spec.ParseAddr(p.HostIP)
	return err == nil && !a.IsUnspecified()
}

// checkNetworkOptions fails for the options of Docker's bridges that close a network, and that Shoal lacks.
func (f *File) checkNetworkOptions(key string) error {
	n := f.Project.Networks[key]
	if r := docker.CheckNetworkOptions(n.DriverOpts, n.Internal); r != nil && !bool(n.External) {
		return fmt.Errorf("%s: network %s: %w", f.sources.Place("networks", key, "driver_opts", r.Key), key, r)
	}
	return nil
}

// checkVolumeOptions fails for the settings of a mounted volume that its node would drop.
func (f *File) checkVolumeOptions(key string) error {
	v := f.Project.Volumes[key]
	switch {
	case !f.mounted[key] || bool(v.External):
	case reader.Get(f.model, "volumes", key, "x-cluster-spec") != nil:
		return fmt.Errorf("%s: volume %s: cluster volumes are not supported, and the data would be on one node: remove "+
			"x-cluster-spec, and name a volume plugin or a network file system", f.sources.Place("volumes", key, "x-cluster-spec"), key)
	case v.DriverOpts["size"] != "" && spec.VolumePlugin(v.Driver) == "":
		return fmt.Errorf("%s: volume %s: the option size is not supported, so the volume could fill the node's disk: remove it, "+
			"or name a device of that size", f.sources.Place("volumes", key, "driver_opts", "size"), key)
	}
	return nil
}

// checkExternalGuards fails if the files ask for a guard on an external network that lacks it.
func (f *File) checkExternalGuards(stack string, now cluster) error {
	var errs []error
	for _, key := range f.usedNetworks() {
		n := f.Project.Networks[key]
		is := now.networks[scoped(stack, key, n.Name, bool(n.External))]
		if !bool(n.External) || is == nil {
			continue
		}
		lacks := func(what, flag string, path ...string) {
			errs = append(errs, fmt.Errorf("%s: the external network %s %s: create it with %s, or remove the line",
				f.sources.Place(append([]string{"networks", key}, path...)...), is.GetName(), what, advice.CreateGuarded.For(flag)))
		}
		if n.DriverOpts[policyOption] == spec.PolicyDeny && is.GetPolicy() != spec.PolicyDeny {
			lacks("doesn't have the policy deny", "policy=deny", "driver_opts", policyOption)
		}
		if encrypted, _, err := spec.ParseEncrypted(n.DriverOpts); (encrypted || err != nil) && !is.GetEncrypted() {
			lacks("isn't encrypted", "opt=encrypted", "driver_opts", spec.OptEncrypted)
		}
		if n.Internal && !is.GetInternal() {
			lacks("isn't internal", "internal", "internal")
		}
	}
	return errors.Join(errs...)
}
