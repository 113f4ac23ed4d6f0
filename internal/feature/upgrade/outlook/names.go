package outlook

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file finds the names that will mean something else.

func pointersTo[T any](list []T) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for i := range list {
			if !yield(&list[i]) {
				return
			}
		}
	}
}

func (c Cluster) singleTasks() []spec.Task {
	return slices.DeleteFunc(slices.Clone(c.Tasks), func(t spec.Task) bool { return t.Service != "" })
}

func (c Cluster) networkName(id string) string {
	if i := slices.IndexFunc(c.Networks, func(n spec.Network) bool { return n.ID == id }); i >= 0 {
		return c.Networks[i].Name
	}
	return id
}

// keptNames finds the services for which a name of their own stack still leads out of it.
func (c Cluster) keptNames() []Change {
	foreign := state.ForeignNames(pointersTo(c.Services), pointersTo(c.singleTasks()))
	return eachService(func(c Cluster, v *spec.Service) (text, hint string) {
		var names []string
		for _, name := range slices.Sorted(maps.Keys(foreign[v.ID])) {
			if c.Level < levels.Lowest || slices.Contains(v.Names.Kept, name) {
				names = append(names, fmt.Sprintf("%s will mean its own stack's, instead of %s", name, foreign[v.ID][name]))
			}
		}
		return strings.Join(names, "; "), "If it needs the other one, give it the full name before the upgrade."
	})(c)
}

// member is a service or a single task, with its aliases and its host name by network ID.
type member struct {
	kind, name    string
	project, node string // a stack has no node
	names         map[string][]string
}

func (c Cluster) members() (out []member) {
	for i := range c.Services {
		v := &c.Services[i]
		m := member{kind: "service", name: v.Spec.Name, project: spec.StackOf(v.Spec.Labels), names: map[string][]string{}}
		for _, a := range v.Spec.Networks {
			m.names[a.Network] = state.PublicNames(v, a.Network)
		}
		out = append(out, m)
	}
	for _, t := range c.singleTasks() {
		m := member{kind: "task", name: t.Name, project: t.Project(), node: t.Node, names: map[string][]string{}}
		for _, a := range t.Attachments {
			m.names[a.Network] = strings.Fields(strings.ToLower(strings.Join(a.Aliases, " ") + " " + t.Spec.Hostname))
		}
		out = append(out, m)
	}
	return out
}

// shortNames finds the aliases and host names that other projects on a network will no longer resolve.
func (c Cluster) shortNames() (out []Change) {
	members, projects := c.members(), map[string]map[[2]string]bool{} // by network
	for _, m := range members {
		for network := range m.names {
			if projects[network] == nil {
				projects[network] = map[[2]string]bool{}
			}
			if m.project != "" {
				projects[network][[2]string{m.project, m.node}] = true
			}
		}
	}
	for _, m := range members {
		for _, network := range slices.Sorted(maps.Keys(m.names)) {
			short := slices.DeleteFunc(m.names[network], func(name string) bool {
				return strings.EqualFold(name, m.name) || !spec.IsShortName(name, m.project)
			})
			if len(short) > 0 && len(projects[network]) > 1 {
				slices.Sort(short)
				out = append(out, Change{
					Kind: m.kind, Name: m.name, Hint: "If they call it, give them the name " + m.name + " before the upgrade.",
					Text: fmt.Sprintf("other stacks and Compose projects on network %s will no longer find it as %s",
						c.networkName(network), spec.Few(slices.Compact(short))),
				})
			}
		}
	}
	return out
}

// yieldedNames finds the single tasks with a name that a service has too, for a client on the networks of both.
func (c Cluster) yieldedNames() (out []Change) {
	type holder struct{ service, network string }
	members, holders := c.members(), map[string][]holder{}
	for _, m := range members {
		for network, names := range m.names {
			for _, name := range append(names, strings.ToLower(m.name)) {
				if m.kind == "service" {
					holders[name] = append(holders[name], holder{m.name, network})
				}
			}
		}
	}
	meet := func(task member, a, b string) bool {
		return slices.ContainsFunc(members, func(client member) bool {
			_, onA := client.names[a]
			_, onB := client.names[b]
			return onA && onB && client.name != task.name
		})
	}
	for _, m := range members {
		var lost []string
		for network, names := range m.names {
			for _, name := range append(names, strings.ToLower(m.name)) {
				if m.kind != "task" || spec.IsShortName(name, m.project) {
					continue
				}
				i := slices.IndexFunc(holders[name], func(h holder) bool { return h.network != network && meet(m, network, h.network) })
				if i >= 0 {
					lost = append(lost, name+" will mean service "+holders[name][i].service)
				}
			}
		}
		if len(lost) > 0 {
			slices.Sort(lost)
			out = append(out, Change{
				Kind: m.kind, Name: m.name, Text: "for clients on the networks of both, " + strings.Join(slices.Compact(lost), "; "),
				Hint: "If they need the task, give them its name with the network, like NAME.NETWORK.",
			})
		}
	}
	return out
}
