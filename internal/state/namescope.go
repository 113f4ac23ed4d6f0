package state

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// Private makes a name of a service one that only the service's stack resolves.
type Private struct {
	Service string           `json:"service,omitempty" level:"16"` // ID; empty: the one that the command changes
	Name    spec.PrivateName `json:"name,omitzero" level:"16"`
}

// Hiding returns the command with names that it makes private.
func (c Command) Hiding(names []Private) Command {
	if len(names) > 0 {
		c.Private = &names
	}
	return c
}

// nameScopes keeps the spec.NameScope of services.
type nameScopes struct{ s *State }

// follow brings the scope of a service in line with its spec. The names of old stay private, because a rollback
// brings them back.
func (n nameScopes) follow(v *service, old spec.ServiceSpec) {
	if n.s.rules < levels.V0_4 {
		return
	}
	v.Names.Stack = spec.StackOf(v.Spec.Labels)
	var private []spec.PrivateName
	for _, p := range v.Names.Private {
		if slices.Contains(v.Spec.ShortNames(p.Network), p.Name) || slices.Contains(old.ShortNames(p.Network), p.Name) {
			private = append(private, p)
		}
	}
	v.Names.Private = private
}

// hide makes names private. changed is the service of the command, and gets its new names, too.
func (n nameScopes) hide(names []Private, changed *spec.Service) {
	for _, p := range names {
		v := n.s.services[cmp.Or(p.Service, changed.ID)]
		if v == nil || v.removed || slices.Contains(v.Names.Private, p.Name) {
			continue
		}
		v.Names.Private = append(slices.Clip(v.Names.Private), p.Name)
		n.s.renew(v)
		n.s.touch(v.Spec.Networks)
		if v.ID == changed.ID {
			*changed = v.Service
		}
	}
}

// begin gives the services of stacks their scopes, when the cluster reaches levels.V0_4.
func (n nameScopes) begin() {
	foreign := ForeignNames(n.s.EachService(), n.s.EachSingleTask())
	for _, id := range slices.Sorted(maps.Keys(n.s.services)) {
		if v := n.s.services[id]; !v.removed && spec.StackOf(v.Spec.Labels) != "" {
			v.Names = spec.NameScope{Stack: spec.StackOf(v.Spec.Labels), Kept: slices.Sorted(maps.Keys(foreign[id]))}
			n.s.renew(v)
			n.s.touch(v.Spec.Networks)
		}
	}
}

// PublicNames returns the short names of a service that everybody on a network resolves.
func PublicNames(v *spec.Service, network string) []string {
	return slices.DeleteFunc(v.Spec.ShortNames(network), func(name string) bool { return v.Names.IsPrivate(network, name) })
}

// nameHolder is a service or a single task that has a name on a network.
type nameHolder struct{ who, stack string }

// ForeignNames finds the names of a service's own stack that the first of its networks with such a name gives to
// somebody else. It returns them by the service's ID, each with a text like "service blog_db".
func ForeignNames(services iter.Seq[*spec.Service], tasks iter.Seq[*spec.Task]) map[string]map[string]string {
	type key struct{ network, name string }
	holders, own := map[key][]nameHolder{}, map[key][]string{} // own: the names of a stack on a network
	add := func(h nameHolder, network string, names ...string) {
		for _, name := range names {
			k := key{network, strings.ToLower(name)}
			holders[k] = append(holders[k], h)
			own[key{network, h.stack}] = append(own[key{network, h.stack}], k.name)
		}
	}
	for v := range services {
		for _, a := range v.Spec.Networks {
			public := PublicNames(v, a.Network)
			add(nameHolder{"service " + v.Spec.Name, spec.StackOf(v.Spec.Labels)}, a.Network, append(public, v.Spec.Name)...)
		}
	}
	for t := range tasks {
		for _, a := range t.Attachments {
			add(nameHolder{who: "task " + t.Name}, a.Network, append([]string{t.Name}, a.Aliases...)...)
		}
	}
	first := func(v *spec.Service, stack, name string) (who string) {
		for _, a := range v.Spec.Networks {
			for _, h := range holders[key{a.Network, name}] {
				if h.stack != stack && (who == "" || h.who < who) {
					who = h.who
				}
			}
			if len(holders[key{a.Network, name}]) > 0 {
				break
			}
		}
		return who
	}
	out := map[string]map[string]string{}
	for v := range services {
		stack, found := spec.StackOf(v.Spec.Labels), map[string]string{}
		if stack == "" {
			continue
		}
		for _, a := range v.Spec.Networks {
			for _, name := range own[key{a.Network, stack}] {
				if who := first(v, stack, name); who != "" && !strings.Contains(name, "{{") {
					found[name], out[v.ID] = who, found
				}
			}
		}
	}
	return out
}
