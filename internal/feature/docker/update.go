package docker

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/spec"
)

// ToUpdate is what a container has after 'docker update': limits that the client leaves out
// stay. The warnings say what is ignored.
func ToUpdate(t spec.TaskSpec, in container.UpdateConfig) (r spec.Resources, restart string, warnings []string, err error) {
	if err := refuseHost(&container.HostConfig{Resources: in.Resources}, func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }); err != nil {
		return r, "", nil, err
	}
	var given spec.TaskSpec
	if err := setHostResources(&given, in.Resources); err != nil {
		return r, "", nil, err
	}
	r = t.Resources
	g := given.Resources
	r.NanoCPUs, r.MemoryLow = cmp.Or(g.NanoCPUs, r.NanoCPUs), cmp.Or(g.MemoryLow, r.MemoryLow)
	r.CPUShares, r.CpusetCPUs = cmp.Or(g.CPUShares, r.CPUShares), cmp.Or(g.CpusetCPUs, r.CpusetCPUs)
	if in.CPUQuota < 0 {
		r.NanoCPUs = in.NanoCPUs
	}
	if in.PidsLimit != nil {
		r.Pids = g.Pids
	}
	if g.Memory > 0 && g.MemorySwap == 0 && r.MemorySwap > 0 && g.Memory > r.MemorySwap {
		//lint:ignore ST1005 these are Docker's words
		return r, "", nil, errors.New("Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time")
	}
	r.Memory, r.MemorySwap = cmp.Or(g.Memory, r.Memory), cmp.Or(g.MemorySwap, r.MemorySwap)
	restart = t.Restart
	if p := in.RestartPolicy; p.Name != "" {
		if err := container.ValidateRestartPolicy(p); err != nil {
			return r, "", nil, err
		}
		if t.AutoRemove && p.Name != container.RestartPolicyDisabled {
			//lint:ignore ST1005 these are Docker's words
			return r, "", nil, errors.New("Restart policy cannot be updated because AutoRemove is enabled for the container")
		}
		restart = restartOf(p)
	}
	return r, restart, warnings, r.Validate()
}

// restartOf is a restart policy as Shoal has it; empty: none.
func restartOf(p container.RestartPolicy) string {
	switch name := string(p.Name); {
	case name == "" || name == spec.RestartNo:
		return ""
	case p.MaximumRetryCount > 0:
		return fmt.Sprintf("%s:%d", name, p.MaximumRetryCount)
	default:
		return name
	}
}
