package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file has what a plan must know of the other stacks in a cluster, and of its user's quota.

// shrinkFirst changes the plan to update the services that get smaller before the others, if only that makes the
// managers accept it. The others may need their share of a quota.
func (p *Plan) shrinkFirst(ctx context.Context, now cluster) bool {
	growth := func(v *servicePlan) int {
		was, r := v.is.GetSpec(), v.want.Task.Resources
		if has := was.GetTask().GetResources(); v.is != nil && (v.want.Replicas < int(was.Replicas) ||
			len(v.want.Ports) < len(was.Ports) || r.Memory < has.GetMemory() || r.NanoCPUs < has.GetNanoCpus()) {
			return -1
		}
		return 0
	}
	if !slices.ContainsFunc(p.order, func(v *servicePlan) bool { return growth(v) < 0 }) {
		return false
	}
	other := *p
	other.order = slices.SortedStableFunc(slices.Values(p.order), func(a, b *servicePlan) int { return cmp.Compare(growth(a), growth(b)) })
	if p.take(ctx, other, now) {
		return true
	}
	other.first = slices.Sorted(maps.Keys(p.pruned))
	return len(p.pruned) > 0 && p.take(ctx, other, now)
}

// pruneFirst changes the plan to remove the pruned services first, if only that makes the managers
// accept it. A successor may need the name or an address of a pruned service.
func (p *Plan) pruneFirst(ctx context.Context, now cluster) bool {
	other := *p
	other.first = slices.Sorted(maps.Keys(p.pruned))
	return p.take(ctx, other, now)
}

// take replaces the plan by one in another order, if the managers accept that.
func (p *Plan) take(ctx context.Context, other Plan, now cluster) bool {
	other.Changes = slices.DeleteFunc(slices.Clone(other.Changes), func(ch Change) bool { return ch.Kind == "service" })
	other.Warnings = slices.Clone(other.Warnings)
	other.arrange()
	if refused, err := other.try(ctx, now); err != nil || len(refused) > 0 {
		return false
	}
	*p = other
	return true
}

// keepsVersions is the warning for a service of others that uses a secret or config of the files.
func keepsVersions(name string, labels map[string]string) string {
	whose := "an admin"
	if stack := spec.StackOf(labels); stack != "" {
		whose = "stack " + stack
	}
	return fmt.Sprintf("service %s keeps the old version of a secret or config, until %s updates it", name, whose)
}
