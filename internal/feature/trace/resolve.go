package trace

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// resolveUnless asks a task's own name server for a name. It returns nil with skip, or if no name server can be asked:
// the source is no task, or has no name server, or its node fails.
func (c Cluster) resolveUnless(ctx context.Context, skip bool, src end, name string) *shoalv1.TraceResponse {
	if _, err := netip.ParseAddr(name); err == nil || skip || src.task == nil {
		return nil
	}
	resp, err := c.Walk(ctx, src.task.GetNode(), &shoalv1.TraceRequest{Task: src.task.GetId(), Resolve: name})
	if err != nil || !resp.GetResolved() {
		return nil
	}
	return resp
}

// named returns the destination that a name's addresses stand for.
func (c Cluster) named(name string, addrs []string) end {
	slices.Sort(addrs) // the name server shuffles them
	owners := map[end]bool{}
	var first end
	for _, a := range addrs {
		first = c.ownerOf(a)
		if len(addrs) > 1 && first.task.GetService() != "" && !c.oneTask(first.task, addrs) {
			first = c.service(first.task.GetService())
		}
		first.addr = netip.Addr{}
		owners[first] = true
	}
	if len(owners) > 1 || first.svc == nil && first.task == nil {
		if first = (end{label: name}); len(addrs) == 1 {
			first = c.ownerOf(addrs[0])
		}
	}
	first.resolved = &addrs
	return first
}

// aliased returns the name of a service or single task that has an alias on a network without the source, or "".
func (c Cluster) aliased(name string, source *shoalv1.Task) string {
	return c.withAlias(name, func(network, _ string) bool { return !hasNetwork(source, network) })
}

// shortName returns the full name of a service or container that has a short name on a network of the source, or "".
func (c Cluster) shortName(name string, source *shoalv1.Task) string {
	return c.withAlias(name, func(network, project string) bool {
		return hasNetwork(source, network) && spec.IsShortName(name, project)
	})
}

func hasNetwork(t *shoalv1.Task, network string) bool {
	return slices.ContainsFunc(t.GetAttachments(), func(a *shoalv1.Attachment) bool { return a.GetNetwork() == network })
}

// withAlias returns the name of a service or single task that has an alias where ok is true, or "".
func (c Cluster) withAlias(name string, ok func(network, project string) bool) string {
	has := func(network string, aliases []string, project string) bool {
		return slices.ContainsFunc(aliases, func(alias string) bool { return strings.EqualFold(alias, name) }) && ok(network, project)
	}
	for _, s := range c.Services {
		for _, a := range s.GetSpec().GetNetworks() {
			if has(a.GetNetwork(), a.GetAliases(), spec.StackOf(s.GetSpec().GetLabels())) {
				return s.GetSpec().GetName()
			}
		}
	}
	for _, t := range c.Tasks {
		for _, a := range t.GetAttachments() {
			if t.GetService() == "" && has(a.GetNetwork(), a.GetAliases(), t.GetSpec().GetLabels()[spec.LabelProject]) {
				return t.GetName()
			}
		}
	}
	return ""
}

// oneTask reports whether a task has all of the addresses.
func (Cluster) oneTask(t *shoalv1.Task, addrs []string) bool {
	return !slices.ContainsFunc(addrs, func(a string) bool {
		return !slices.ContainsFunc(t.GetAttachments(), func(at *shoalv1.Attachment) bool { return slices.Contains(at.GetAddrs(), a) })
	})
}

func (c Cluster) service(id string) end {
	e, _ := c.find(id)
	return e
}

// ownerOf returns the service, task or node that has an address.
func (c Cluster) ownerOf(addr string) end {
	for _, s := range c.Services {
		if hasAddr(s, addr) {
			return end{label: s.GetSpec().GetName(), svc: s}
		}
	}
	e, _ := c.find(addr)
	return e
}

// ofVersion returns the addresses of the first IP version that there is, or with nth 1 those of the last.
func ofVersion(addrs []string, nth int) []string {
	v4 := slices.DeleteFunc(slices.Clone(addrs), func(a string) bool { return version(a) != "IPv4" })
	if len(v4) > 0 && (nth == 0 || len(v4) == len(addrs)) {
		return v4[:min(len(v4), maxPaths)]
	}
	v6 := slices.DeleteFunc(slices.Clone(addrs), func(a string) bool { return version(a) == "IPv4" })
	return v6[:min(len(v6), maxPaths)]
}
