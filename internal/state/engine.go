package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// From levels.V1_0 on, the names of containers and bridge networks that are made at Docker's socket belong to their
// nodes. So several objects can have one name. What a worker makes takes no name away from the rest of the cluster.

// taskNames has tasks by their names in lower case.
type taskNames map[string][]*task

func (x taskNames) add(t *task) {
	key := strings.ToLower(t.Name)
	x[key] = append(x[key], t)
}

func (x taskNames) remove(t *task) {
	key := strings.ToLower(t.Name)
	if x[key] = slices.DeleteFunc(x[key], func(o *task) bool { return o == t }); len(x[key]) == 0 {
		delete(x, key)
	}
}

// named returns the tasks that have exactly this name.
func (x taskNames) named(name string) []*task {
	return slices.DeleteFunc(slices.Clone(x[strings.ToLower(name)]), func(t *task) bool { return t.Name != name })
}

func (x taskNames) has(name string) bool {
	return slices.ContainsFunc(x[strings.ToLower(name)], func(t *task) bool { return t.Name == name })
}

// find returns the task that a name means, which at least one has.
func (x taskNames) find(name string) (*task, error) {
	all := x.named(name)
	rank := func(t *task) int { return spec.NameRank(t.Docker != "", t.ByWorker) }
	best := slices.MaxFunc(all, func(a, b *task) int { return cmp.Compare(rank(a), rank(b)) })
	var ids []string
	for _, t := range all {
		if rank(t) == rank(best) {
			ids = append(ids, t.ID)
		}
	}
	if len(ids) > 1 {
		return nil, ambiguous("task", name, slices.Values(ids))
	}
	return best, nil
}

// rival returns a task that keeps t from having a name, also in another case. One that has exactly the name comes first.
func (x taskNames) rival(t *task, name string, rules int) (out *task) {
	ofNode := t.Docker != "" && rules >= levels.V1_0
	for _, o := range x[strings.ToLower(name)] {
		switch {
		case o == t, o.Service == "" && o.Node != t.Node && (ofNode || o.ByWorker):
		case out == nil || out.Name != name && (o.Name == name || o.Name < out.Name) || o.Name == out.Name && o.seq < out.seq:
			out = o
		}
	}
	return out
}

// hidesNames reports whether a task's names on the network count only on the task's node.
func (w *network) hidesNames(byWorker bool) bool { return byWorker && w.Name == spec.DefaultNetwork }

// yieldsNames reports whether a service may have a name of the task: it is a worker's container, and the DNS of every node
// puts services first.
func (t *task) yieldsNames(rules int, nodes map[string]*node) bool {
	if !t.ByWorker || rules < levels.V1_1 {
		return false
	}
	for _, n := range nodes {
		if n.Level < levels.V1_1 {
			return false
		}
	}
	return true
}

// described names a task in an error. A container of Docker's socket gets its node, because only that node lists it there.
func (t *task) described(nodes map[string]*node) string {
	if n := nodes[t.Node]; n != nil && t.Docker != "" {
		return "task " + t.Name + " of node " + n.Name
	}
	return "task " + t.Name
}

// bridgeNamed returns the bridge that a name means; nil if none has it. A worker's is never meant, because the worker
// would so attract the tasks of a service.
func bridgeNamed(networks map[string]*network, name string) (*network, error) {
	var ids, ofWorkers []string
	for id, w := range networks {
		switch {
		case w.Name != name:
		case w.ByWorker:
			ofWorkers = append(ofWorkers, id)
		default:
			ids = append(ids, id)
		}
	}
	switch {
	case len(ids) == 1:
		return networks[ids[0]], nil
	case len(ids) > 1:
		return nil, ambiguous("network", name, slices.Values(ids))
	case len(ofWorkers) > 0:
		slices.Sort(ofWorkers)
		return nil, failf(ErrNotFound, "no such network: %s: only workers have one, and it needs its ID: %s", name, spec.Few(ofWorkers))
	}
	return nil, nil //nolint:nilnil // no bridge has the name
}

// networkRival returns the name of a network that keeps n from having its name, also in another case; or "". engine is as
// in CreateNetwork.
func networkRival(networks map[string]*network, n spec.Network, engine string) (name string) {
	for _, w := range networks {
		bars := !n.ByWorker || !w.Wired() && !w.ConfigOnly() || w.Name == spec.DefaultNetwork
		if w.Driver == spec.DriverBridge {
			bars = w.Node == n.Node || w.Node == engine || engine == "" && !w.ByWorker
		}
		if bars && strings.EqualFold(w.Name, n.Name) && name != n.Name && (name == "" || w.Name == n.Name || w.Name < name) {
			name = w.Name
		}
	}
	return name
}

// besideOtherBridges returns blocks without the bridges of other nodes than n's. No task is on both, so n may have their subnets.
func besideOtherBridges(blocks []ipam.Block, networks map[string]*network, nodes map[string]*node, n spec.Network) []ipam.Block {
	out := slices.DeleteFunc(slices.Clone(blocks), func(b ipam.Block) bool { return b.Reason == ipam.ByNetwork })
	for _, w := range networks {
		if w.Driver != spec.DriverBridge || w.Node == n.Node {
			out = append(out, w.blocks(nodes)...)
		}
	}
	return out
}

// removeNetworksOf removes the bridges and the config-only networks of a removed node, unless a service or a network uses them.
func (s *State) removeNetworksOf(node string) {
	for _, id := range slices.Sorted(maps.Keys(s.networks)) {
		w := s.networks[id]
		if _, has := w.Configs[node]; has {
			s.lans.configs().remove(w, node)
		} else if w.Node == node {
			s.removeNetwork(&RemoveNetwork{Ref: id})
		}
	}
}

// noteRemoteChange adds the event of a change, and remembers that of a single container.
func (s *Settings) noteRemoteChange(c spec.RemoteChange, event func(kind, action, id, name string, attrs ...string)) {
	if !c.Replica {
		s.RemoteChange = c
	}
	event("task", spec.RemotePrefix+c.Action, c.Task, c.Name, "node", c.Node, "from", c.From)
}
