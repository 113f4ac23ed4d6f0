package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// Stamped is c to be judged by the rules of a level. Who proposes a command stamps it
// with the cluster's.
func (c Command) Stamped(level int) Command {
	c.Rules = level
	return c
}

func (s *State) sameName(a, b string) bool {
	return strings.EqualFold(a, b)
}

func (s *State) nameService(v *service) {
	s.svcNames[v.Spec.Name] = v.ID
	s.svcFolds[strings.ToLower(v.Spec.Name)]++
}

func (s *State) unnameService(v *service) {
	delete(s.svcNames, v.Spec.Name)
	low := strings.ToLower(v.Spec.Name)
	if s.svcFolds[low]--; s.svcFolds[low] == 0 {
		delete(s.svcFolds, low)
	}
}

// newName refuses a name that valid rejects, or that one of taken has but
// for its case.
func (s *State) newName(kind, name string, valid func(kind, name string) error, taken func(string) (other string)) error {
	if err := valid(kind, name); err != nil {
		return failf(ErrInvalid, "%w", err)
	}
	if o := taken(name); o != "" {
		return failf(ErrExists, "name %s is taken by %s %s: names are the same in upper and lower case", name, kind, o)
	}
	return nil
}

// folded is the least key of m that is name but for its case.
func folded[V any](m map[string]V, name string) string {
	out := ""
	for k := range m {
		if strings.EqualFold(k, name) && (out == "" || k < out) {
			out = k
		}
	}
	return out
}

func (s *State) checkServiceName(name string) error {
	if err := spec.ValidateServiceName(name); err != nil {
		return failf(ErrInvalid, "%w", err)
	}
	return s.newName("service", name, spec.ValidateNewName, func(name string) string {
		if s.svcFolds[strings.ToLower(name)] == 0 {
			return ""
		}
		return folded(s.svcNames, name)
	})
}

// checkNetworkOf checks a new network's name. engine is as in CreateNetwork.
func (s *State) checkNetworkOf(n spec.Network, engine string) error {
	other := networkRival(s.networks, n, engine)
	if other == n.Name {
		return failf(ErrExists, "network %s exists already", n.Name)
	}
	return s.newName("network", n.Name, spec.ValidateNewName, func(string) string { return other })
}

// checkTaskName checks a name that has passed validTaskName, for a task that is new or is renamed.
func (s *State) checkTaskName(t *task, name string) error {
	other := s.taskNames.rival(t, name, s.rules)
	if other != nil && other.Name == name {
		where, ref := "", name
		if n := s.nodes[other.Node]; n != nil {
			where = " on node " + n.Name
		}
		if len(s.taskNames.named(name)) > 1 {
			ref = other.ID
		}
		return failf(ErrExists, "name %s is taken by task %s%s: remove it with %s", name, other.ID, where, advice.RemoveTask.For(ref))
	}
	noAddress := func(kind, name string) error { return spec.NewName{Kind: kind, Name: name}.Validate() }
	return s.newName("task", name, noAddress, func(string) string {
		if other == nil {
			return ""
		}
		return other.Name
	})
}

// validTaskName checks the characters and the length of a standalone task's name.
func (s *State) validTaskName(name string) error {
	if s.rules < levels.V0_3 {
		return spec.ValidateName("task", name)
	}
	return spec.ValidateTaskName(name)
}

// checkNodeName refuses a new name of the node with an ID.
func (s *State) checkNodeName(name, id string) error {
	return s.newName("node", name, spec.ValidateNewName, func(name string) string {
		out := ""
		for _, n := range s.nodes {
			// A node that is down may share its name with its successor.
			if n.ID != id && n.Status != spec.NodeDown && strings.EqualFold(n.Name, name) && (out == "" || n.Name < out) {
				out = n.Name
			}
		}
		return out
	})
}

// checkNames refuses names that read as an address, but for those that were there
// before.
func (s *State) checkNames(names, before []spec.NewName) error {
	for _, n := range names {
		if slices.Contains(before, n) {
			continue
		}
		if err := n.Validate(); err != nil {
			return failf(ErrInvalid, "%w", err)
		}
	}
	return nil
}

// clash returns a name that a service and a task of its own would both have on a
// network, "" if there is none. To share an alias is what aliases are for; a name
// that either has for itself must lead to it and nowhere else.
func clash(service string, aliases []string, task string, taskAliases []string) string {
	is := func(names []string, name string) bool {
		return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
	}
	// own are the names that are made of the service's: see dns.
	own := func(name string) bool {
		if strings.EqualFold(name, service) {
			return true
		}
		if first, rest, ok := strings.Cut(name, "."); ok && strings.EqualFold(first, "tasks") && (strings.EqualFold(rest, service) || is(aliases, rest)) {
			return true
		}
		i := strings.LastIndexByte(name, '.')
		return i > 0 && strings.EqualFold(name[:i], service) && strings.Trim(name[i+1:], "0123456789") == ""
	}
	if own(task) || is(aliases, task) {
		return task
	}
	for _, a := range taskAliases {
		if own(a) {
			return a
		}
	}
	return ""
}

// checkServiceNames refuses what a service is to be called: names that read as
// addresses, and those that a task of its own has on one of its networks. What
// was so before, in old, stays.
func (s *State) checkServiceNames(sp, old spec.ServiceSpec) error {
	if err := s.checkNames(sp.Names(), old.Names()); err != nil {
		return failf(ErrInvalid, "service %s: %w", sp.Name, err)
	}
	aliases := func(sp spec.ServiceSpec, network string) ([]string, bool) {
		i := slices.IndexFunc(sp.Networks, func(a spec.NetworkAttachment) bool { return a.Network == network })
		if i < 0 {
			return nil, false
		}
		return sp.Networks[i].Aliases, true
	}
	var hit *task
	var name, on string
	for _, t := range s.standalone {
		if !t.holds() || (hit != nil && t.seq > hit.seq) {
			continue
		}
		for _, a := range t.wants() {
			as, ok := aliases(sp, a.Network)
			if w := s.networks[a.Network]; !ok || !w.Wired() || w.hidesNames(t.ByWorker) {
				continue
			}
			if s.selects(sp, t.Node, *t.Spec) {
				continue // it gives way, see yield
			}
			n := clash(sp.Name, as, t.Name, a.Aliases)
			ofWorker := t.Spec.Owner.Foreign() && s.RoleOf(t.Node) != spec.RoleManager
			if n == "" && s.rules >= levels.V0_2 && ofWorker {
				had, _ := aliases(old, a.Network)
				if i := slices.IndexFunc(as, func(x string) bool { return hasName(a.Aliases, x) && !hasName(had, x) }); i >= 0 {
					n = as[i] // a worker would get a share of the service's clients
				}
			}
			if was, ok := aliases(old, a.Network); n == "" || ok && clash(old.Name, was, t.Name, a.Aliases) != "" {
				continue
			}
			if t.yieldsNames(s.rules, s.nodes) {
				continue
			}
			hit, name, on = t, n, s.networks[a.Network].Name
			break
		}
	}
	if hit == nil {
		return nil
	}
	if !hit.Live() && hit.Status.State != spec.TaskLost {
		return notYetf("service %s: task %s, which is ending, has the name %s on network %s", sp.Name, hit.Name, name, on)
	}
	ref := hit.Name
	if len(s.taskNames.named(ref)) > 1 {
		ref = hit.ID
	}
	return failf(ErrExists, "service %s: %s has the name %s on network %s: choose another name, or remove the task with %s",
		sp.Name, hit.described(s.nodes), name, on, advice.DestroyTask.For(ref))
}

// checkTaskClash refuses to give a task names that a service has on one of nets.
func (s *State) checkTaskClash(task string, byWorker bool, nets []spec.NetworkAttachment) error {
	for _, a := range nets {
		w := s.networks[a.Network]
		if !w.Wired() {
			continue
		}
		if err := s.checkNames(a.Names(), nil); err != nil {
			return err
		}
		if w.hidesNames(byWorker) {
			continue
		}
		var hit *service
		var name string
		for _, v := range w.services {
			if v.removed || !v.On(w.ID) || (hit != nil && v.Spec.Name > hit.Spec.Name) {
				continue
			}
			if n := clash(v.Spec.Name, v.AliasesOn(w.ID), task, a.Aliases); n != "" {
				hit, name = v, n
			}
		}
		if hit != nil {
			return failf(ErrExists, "service %s has the name %s on network %s: choose another", hit.Spec.Name, name, w.Name)
		}
	}
	return nil
}

// Clashes tells of names that would be refused today: a cluster may have them from
// before. All tasks are given, ended ones too.
func Clashes(nodes []spec.Node, networks []spec.Network, services []spec.Service, tasks []spec.Task) []string {
	var out []string
	owners := map[string][]string{}          // kind and folded name
	addOn := func(kind, name, node string) { // node is that which the name belongs to, if any
		k := kind + " " + strings.ToLower(name) + " " + node
		owners[k] = append(owners[k], name)
		if a, ok := spec.ReadsAsAddress(name); ok {
			out = append(out, fmt.Sprintf("the name of %s %s is the address %s to programs", kind, name, a))
		}
	}
	add := func(kind, name string) { addOn(kind, name, "") }
	for _, n := range nodes {
		if n.Status != spec.NodeDown {
			add("node", n.Name)
		}
	}
	names := map[string]string{}
	for _, n := range networks {
		if names[n.ID] = n.Name; n.Driver == spec.DriverBridge {
			addOn("network", n.Name, n.Node)
		} else {
			add("network", n.Name)
		}
	}
	for _, v := range services {
		add("service", v.Spec.Name)
	}
	for _, t := range tasks {
		if t.Service != "" {
			continue
		}
		if t.Docker != "" {
			addOn("task", t.Name, t.Node)
		} else {
			add("task", t.Name)
		}
		if !t.Live() {
			continue
		}
		for _, a := range t.Attachments {
			for _, v := range services {
				if a.Leaving == 0 && a.Iface != "" && v.On(a.Network) && !t.ByWorker {
					if n := clash(v.Spec.Name, v.AliasesOn(a.Network), t.Name, a.Aliases); n != "" {
						out = append(out, fmt.Sprintf("service %s and task %s both have the name %s on network %s", v.Spec.Name, t.Name, n, cmp.Or(names[a.Network], a.Network)))
					}
				}
			}
		}
	}
	for _, k := range slices.Sorted(maps.Keys(owners)) {
		if who := owners[k]; len(who) > 1 {
			kind, _, _ := strings.Cut(k, " ")
			slices.Sort(who)
			out = append(out, fmt.Sprintf("%ss %s have one name but for upper and lower case: each gives all of them", kind, strings.Join(who, " and ")))
		}
	}
	slices.Sort(out)
	return out
}
