package docker

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/spec"
)

// A swarm ignores some settings whose loss does harm. Shoal refuses them, at its socket and in stack files.

// Refusal names such a setting.
type Refusal struct {
	Key  string // as a stack file has it
	Text string
}

func (r *Refusal) Error() string { return r.Text }

// CheckService returns the first such setting of a service, or nil.
func CheckService(in swarm.ServiceSpec) *Refusal {
	networks := in.TaskTemplate.Networks
	none := func(a swarm.NetworkAttachmentConfig) bool { return a.Target == spec.NoneNetwork }
	if len(networks) > 1 && slices.ContainsFunc(networks, none) {
		return &Refusal{"networks", "network none excludes all others: remove it, or the others"}
	}
	if !runsHealthTest(in.TaskTemplate.ContainerSpec) {
		return &Refusal{"healthcheck.test", "the health check's test doesn't say how to run it: begin the list with CMD or CMD-SHELL"}
	}
	if in.EndpointSpec != nil {
		for _, p := range in.EndpointSpec.Ports {
			mode := strings.ToLower(string(p.PublishMode))
			if !slices.Contains([]string{"", spec.PortIngress, spec.PortHost, spec.PortLocal}, mode) {
				return &Refusal{"ports", "a port has the unknown mode " + strconv.Quote(mode) + ": write ingress or host"}
			}
		}
	}
	return checkScheduleLabels(in)
}

func runsHealthTest(c *swarm.ContainerSpec) bool {
	if c == nil || c.Healthcheck == nil || len(c.Healthcheck.Test) == 0 {
		return true
	}
	return slices.Contains([]string{"CMD", "CMD-SHELL", "NONE"}, c.Healthcheck.Test[0])
}

// checkScheduleLabels refuses a service that would run at other times than its labels say.
func checkScheduleLabels(in swarm.ServiceSpec) *Refusal {
	job := in.Mode.ReplicatedJob != nil || in.Mode.GlobalJob != nil
	if in.Labels[ownnames.ScheduleLabel] != "" && !job {
		return &Refusal{"deploy.labels", "it has a schedule, but would run all the time: give it the mode " + spec.ModeReplicatedJob}
	}
	paused := in.Labels[ownnames.ScheduleLabel+"-paused"]
	if _, err := strconv.ParseBool(paused); paused != "" && err != nil {
		return &Refusal{"deploy.labels", "label " + ownnames.ScheduleLabel + "-paused is no boolean: write true or false"}
	}
	return nil
}

// Options of Docker's bridges.
const (
	bridgeOption = "com.docker.network.bridge."
	// BindingOption gives the published ports of a network's containers an address.
	BindingOption = bridgeOption + "host_binding_ipv4"
)

// CheckNetworkOptions returns the first option of Docker's bridges that would close a network, or nil. Its Key is the option.
func CheckNetworkOptions(options map[string]string, internal bool) *Refusal {
	for _, option := range slices.Sorted(maps.Keys(options)) {
		value := options[option]
		on, err := strconv.ParseBool(value)
		off := err == nil && !on
		switch name := strings.TrimPrefix(option, bridgeOption); {
		case option == BindingOption && value != "0.0.0.0":
			return &Refusal{option, "option " + option + " is not supported, so its ports would be open at all addresses: " +
				"give each port the address, like 127.0.0.1:80:80, and remove the option"}
		case internal:
		case name == "enable_ip_masquerade" && off, name == "inhibit_ipv4" && on:
			return &Refusal{option, "option " + option + " is not supported, so its tasks would reach the outside: " +
				"make the network internal, with 'internal: true' or --internal, or remove the option"}
		}
	}
	return nil
}
