package stack

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/stack/internal/reader"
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
		s := f.Project.Services[name]
		errs = append(errs, f.located(name, f.checkUnwired(s)), f.located(name, checkHealthTest(s)), f.located(name, checkScheduleLabels(s)))
	}
	for _, key := range f.usedNetworks() {
		errs = append(errs, f.checkNetworkOptions(key))
	}
	for _, key := range f.Project.VolumeNames() {
		errs = append(errs, f.checkVolumeOptions(key))
	}
	return errors.Join(errs...)
}

// checkUnwired fails if a service would lose the network none, or the address of a port on the network host.
func (f *File) checkUnwired(s types.ServiceConfig) error {
	for key := range s.Networks {
		n := f.Project.Networks[key]
		switch name := scoped("", key, n.Name, bool(n.External)); {
		case name == spec.NoneNetwork && len(s.Networks) > 1:
			return wrong("networks", "network none excludes all others: remove it, or the others")
		case name == spec.HostNetwork && len(s.Networks) == 1 && slices.ContainsFunc(s.Ports, hasAddress):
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

// checkHealthTest fails for a test that would never run, so that a broken replica would count as healthy.
func checkHealthTest(s types.ServiceConfig) error {
	if s.HealthCheck == nil || len(s.HealthCheck.Test) == 0 {
		return nil
	}
	if slices.Contains([]string{"CMD", "CMD-SHELL", "NONE"}, s.HealthCheck.Test[0]) {
		return nil
	}
	return wrong("healthcheck.test", "the health check's test doesn't say how to run it: begin the list with CMD or CMD-SHELL")
}

// checkScheduleLabels fails if a service would run at other times than its labels say.
func checkScheduleLabels(s types.ServiceConfig) error {
	if s.Deploy == nil {
		return nil
	}
	job := spec.ServiceSpec{Mode: scheduledMode(*s.Deploy).Mode}.Job()
	if s.Deploy.Labels[ownnames.ScheduleLabel] != "" && !job {
		return wrong("deploy.labels", "it has a schedule, but would run all the time: write 'mode: %s' under deploy", spec.ModeReplicatedJob)
	}
	paused := s.Deploy.Labels[ownnames.ScheduleLabel+"-paused"]
	if _, err := strconv.ParseBool(paused); paused != "" && err != nil {
		return wrong("deploy.labels", "label %s-paused is no boolean: write true or false", ownnames.ScheduleLabel)
	}
	return nil
}

// bridgeOption begins the options of Docker's bridges.
const bridgeOption = "com.docker.network.bridge."

// checkNetworkOptions fails for the options of Docker's bridges that close a network, and that Shoal lacks.
func (f *File) checkNetworkOptions(key string) error {
	n := f.Project.Networks[key]
	if bool(n.External) || n.Internal {
		return nil
	}
	for _, option := range slices.Sorted(maps.Keys(n.DriverOpts)) {
		on, err := strconv.ParseBool(n.DriverOpts[option])
		off := err == nil && !on
		switch name := strings.TrimPrefix(option, bridgeOption); {
		case name == "enable_ip_masquerade" && off, name == "inhibit_ipv4" && on:
			return fmt.Errorf("%s: network %s: option %s is not supported, so its tasks would reach the outside: "+
				"write 'internal: true', or remove the option", f.sources.Place("networks", key, "driver_opts", option), key, option)
		}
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
			errs = append(errs, fmt.Errorf("%s: the external network %s %s: create it with 'shoal net create %s', or remove the line",
				f.sources.Place(append([]string{"networks", key}, path...)...), is.GetName(), what, flag))
		}
		if n.DriverOpts[policyOption] == spec.PolicyDeny && is.GetPolicy() != spec.PolicyDeny {
			lacks("doesn't have the policy deny", "--policy deny", "driver_opts", policyOption)
		}
		if encrypted, _, err := spec.ParseEncrypted(n.DriverOpts); (encrypted || err != nil) && !is.GetEncrypted() {
			lacks("isn't encrypted", "--opt encrypted", "driver_opts", spec.OptEncrypted)
		}
		if n.Internal && !is.GetInternal() {
			lacks("isn't internal", "--internal", "internal")
		}
	}
	return errors.Join(errs...)
}
