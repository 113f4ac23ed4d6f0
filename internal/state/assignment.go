package state

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Assignment is everything a node needs to be told.
type Assignment struct {
	Index   uint64 // of the last change to it
	Cluster Cluster
	// Tasks are all tasks of the node that the managers remember, by ID:
	// released ones too, whose output the node keeps as long as they are here.
	Tasks    []spec.Task
	Networks []spec.Network // of the tasks that are not released, and those that published ports lead to, by ID
	Services []spec.Service // on Networks, by ID
	Nodes    []spec.Node    // all, by ID
	Proxy    spec.Proxy
	Trust    *Trust // nil: none
	Level    int    // the cluster's

	Addresses []spec.Address   // all, by ID
	Dismissed []spec.Dismissal // on Networks, by Key
}

// RoleOf is a node's role by its ID; "" of one that is not in the cluster.
func (s *State) RoleOf(id string) string {
	if n := s.nodes[id]; n != nil && !n.expelled {
		return n.Role
	}
	return ""
}

// Roles returns RoleOf each node, by ID.
func (s *State) Roles() map[string]string {
	out := make(map[string]string, len(s.nodes))
	for id := range s.nodes {
		out[id] = s.RoleOf(id)
	}
	return out
}

// AssignmentFor returns a node's assignment.
func (s *State) AssignmentFor(nodeID string) (Assignment, error) {
	d, err := s.AssignmentSince(nodeID, 0, nil)
	return d.Assignment, err
}

// Delta is how an assignment differs from an earlier one of the same node.
type Delta struct {
	// Assignment is as it is now, but of Tasks, Services, Nodes and Dismissed only what is new or
	// changed. Its Index is never less than Since.
	Assignment
	Since uint64 // index of the earlier one; 0: this is whole, whatever was before
	// Gone are IDs of what the earlier one may have had of these, and this one has not.
	Gone []string
}

// AssignmentSince returns what changed in a node's assignment since the one of an
// index, 0 for none, which had networks (IDs). Where too much has gone since then for
// the state to remember, it is whole. [Merge] is the inverse.
func (s *State) AssignmentSince(nodeID string, since uint64, networks map[string]bool) (Delta, error) {
	if since < s.goneFrom {
		since, networks = 0, nil
	}
	return s.assignment(nodeID, since, since, networks)
}

// AssignmentResumed returns a node's whole assignment, but of the Nodes only those that changed
// after an index. The node merges these with the list that an earlier leader sent, and checks the
// result with NodesSum.
func (s *State) AssignmentResumed(nodeID string, nodesSince uint64) (Delta, error) {
	return s.assignment(nodeID, 0, nodesSince, nil)
}

func (s *State) assignment(nodeID string, since, nodesSince uint64, had map[string]bool) (Delta, error) {
	n := s.nodes[nodeID]
	if n == nil || n.expelled || s.cluster == nil {
		return Delta{}, &NotFoundError{"node", nodeID}
	}
	a := Delta{Assignment: Assignment{Index: s.AssignmentIndex(nodeID), Cluster: *s.cluster, Trust: s.trust.clone(), Level: s.level}, Since: since}
	a.Proxy, a.Addresses = s.routing.proxyOn(n, s.proxy.Proxy), s.addresses
	for _, id := range slices.Sorted(maps.Keys(n.tasks)) {
		if t := n.tasks[id]; since == 0 || max(t.Version, t.heard) > since {
			a.Tasks = append(a.Tasks, t.whole())
		}
	}
	has := maps.Clone(s.everywhere)
	maps.Copy(has, n.networks)
	for _, id := range slices.Sorted(maps.Keys(has)) {
		a.Networks = append(a.Networks, s.networks[id].Network)
	}
	s.addServices(&a, has, had)
	s.dismissals.addTo(&a, has, had)
	if nodesSince == 0 || max(s.listed, s.certified) > nodesSince {
		for _, n := range s.order {
			if !n.expelled && (nodesSince == 0 || n.Version > nodesSince) {
				a.Nodes = append(a.Nodes, n.Node)
			}
		}
	}
	for i := len(s.gone) - 1; since > 0 && i >= 0 && s.gone[i].index > since; i-- {
		if s.gone[i].concerns(nodeID, had) {
			a.Gone = append(a.Gone, s.gone[i].id)
		}
	}
	slices.Sort(a.Gone)
	return a, nil
}

// addServices adds the services that are new, changed or gone for a node that has some networks,
// and had some at a.Since.
func (s *State) addServices(a *Delta, has, had map[string]bool) {
	on := func(v *service, nets map[string]bool) bool {
		return slices.ContainsFunc(v.Spec.Networks, func(at spec.NetworkAttachment) bool { return nets[at.Network] })
	}
	both := maps.Clone(has)
	maps.Copy(both, had)
	maybe := map[string]*service{}
	for id := range both {
		services := s.services // of a removed network it isn't known who was on it
		if w := s.networks[id]; w != nil {
			services = w.services
		}
		same := a.Since > 0 && has[id] == had[id]
		if stirs, ok := s.stirsSince(a.Since); same && ok && len(stirs) < len(services) {
			for _, x := range stirs { // each new Version is among them
				if v := x.service; services[v.ID] == v && v.Version > a.Since {
					maybe[v.ID] = v
				}
			}
			continue
		}
		for _, v := range services {
			if !same || v.Version > a.Since {
				maybe[v.ID] = v
			}
		}
	}
	for _, v := range maybe {
		switch shown := !v.removed && on(v, has); {
		case shown && (a.Since == 0 || v.Version > a.Since || !on(v, had)):
			a.Services = append(a.Services, told(v.Service))
		case !shown && a.Since > 0 && (v.Version > a.Since || on(v, had)):
			a.Gone = append(a.Gone, v.ID)
		}
	}
	slices.SortFunc(a.Services, func(x, y spec.Service) int { return cmp.Compare(x.ID, y.ID) })
}

// told returns what all nodes on its networks get of a service. Only those with its tasks get its variables, its
// registry login and the options of its volumes, as part of the tasks.
func told(v spec.Service) spec.Service {
	v.Previous, v.Update, v.Spec.Docker, v.Canary = nil, nil, v.Spec.PostedForNodes(), toldCanary(v.Canary)
	v.SlotAddrs, v.Runs, v.Restored, v.Stopped, v.KeepsVolumes = nil, nil, false, false, false // they change without the service's version
	if v.Spec.Scheduled() {
		v.Spec.RestartCondition = spec.RestartNone // a node without managers must not repeat a run
	}
	if v.Spec.HasStandby() { // nodes need no more than that
		v.Spec.Volumes = []spec.VolumeSettings{{Standby: spec.MinStandby}}
	} else {
		v.Spec.Volumes = nil
	}
	t := &v.Spec.Task
	t.Env, t.RegistryAuth = nil, ""
	if slices.ContainsFunc(t.Mounts, func(m spec.Mount) bool { return m.DriverOpts != nil }) {
		t.Mounts = slices.Clone(t.Mounts)
		for i := range t.Mounts {
			t.Mounts[i].DriverOpts = nil
		}
	}
	return v
}

// departed is a service, a task, a node or a dismissal that is no more, since a raft index.
type departed struct {
	index    uint64
	id       string
	node     string     // of a task
	networks []*network // that a service was ever on
}

// concerns reports whether a node that had some networks may have known it.
func (d *departed) concerns(nodeID string, had map[string]bool) bool {
	if d.networks != nil {
		return slices.ContainsFunc(d.networks, func(w *network) bool { return had[w.ID] })
	}
	return d.node == "" || d.node == nodeID
}

// maxGone is how many of these are remembered: a node that was told of the last of
// them is told of what changed, one that was not is told all anew.
const maxGone = 4096

// depart notes that something is in no assignment any more.
func (s *State) depart(d departed) {
	if len(s.gone) >= 2*maxGone {
		s.goneFrom = s.gone[maxGone-1].index
		s.gone = slices.Delete(s.gone, 0, maxGone)
	}
	d.index = s.index
	s.gone = append(s.gone, d)
}

// Merge brings a list of what an assignment had, by ID, up to date: with what changed,
// by ID, and without what has gone. What has gone and come again is there. The lists
// stay as they are; where nothing changes, have itself is returned.
func Merge[T any](have, changed []T, gone map[string]bool, id func(T) string) []T {
	if len(changed) == 0 && (len(gone) == 0 || !slices.ContainsFunc(have, func(x T) bool { return gone[id(x)] })) {
		return have
	}
	out := slices.Grow([]T(nil), len(have)+len(changed))
	for len(have) > 0 || len(changed) > 0 {
		switch {
		case len(have) == 0 || len(changed) > 0 && id(changed[0]) < id(have[0]):
			out, changed = append(out, changed[0]), changed[1:]
		case len(changed) > 0 && id(changed[0]) == id(have[0]):
			out, changed, have = append(out, changed[0]), changed[1:], have[1:]
		case gone[id(have[0])]:
			have = have[1:]
		default:
			out, have = append(out, have[0]), have[1:]
		}
	}
	if len(out) == 0 {
		return nil // as a whole one's
	}
	return out
}

// NodesSum returns a checksum of the IDs and versions of nodes. Lists of one cluster that have the
// same sum are equal.
func NodesSum(nodes []spec.Node) (sum uint64) {
	for i := range nodes {
		sum += nodeSum(&nodes[i])
	}
	return sum
}

func nodeSum(n *spec.Node) uint64 {
	h := fnv.New64a()
	h.Write(binary.LittleEndian.AppendUint64(make([]byte, 0, 8), n.Version))
	h.Write([]byte(n.ID))
	return h.Sum64()
}

// NodesSum returns the NodesSum of the nodes that assignments list.
func (s *State) NodesSum() (sum uint64) {
	for _, n := range s.order {
		if !n.expelled {
			sum += nodeSum(&n.Node)
		}
	}
	return sum
}
