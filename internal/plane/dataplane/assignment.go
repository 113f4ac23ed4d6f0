package dataplane

import (
	"slices"
	"sort"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// Assignment is what the managers last assigned to this node, as far as the data plane uses it.
type Assignment struct {
	Index    uint64         `json:"index"` // Raft index; 0: the managers have assigned nothing yet
	Tasks    []spec.Task    `json:"tasks"`
	Networks []spec.Network `json:"networks"`
	Services []spec.Service `json:"services"`
	Nodes    []spec.Node    `json:"nodes"`
	Level    int            `json:"level,omitempty"` // feature level of the cluster
	// Large: the node deals only with its Partners. Hosts has the sorted IDs of the nodes with
	// tasks on each of the Networks then.
	Large bool                `json:"large,omitempty"`
	Hosts map[string][]string `json:"hosts,omitempty"`
	// Proxy has the cluster's settings for the proxy that serves routes.
	Proxy spec.Proxy `json:"proxy,omitzero"`
	// Addresses are all floating addresses of the cluster, by ID.
	Addresses []spec.Address `json:"addresses,omitempty"`
	// Dismissed are the endpoints that take no clients, whatever their nodes announce, by Key.
	Dismissed []spec.Dismissal `json:"dismissed,omitempty"`
	// Catalog has the services if Services is empty, as in an agent. Read them by [Assignment.AllServices].
	Catalog *spec.Catalog `json:"-"`

	// told identifies the last complete assignment, to which this one adds changes; nil: read
	// from disk. Between two complete assignments, equal Versions mean equal content.
	told *uint64
}

// Told marks an assignment that the managers have just sent: complete if before is nil, or else
// as changes to before.
func (a *Assignment) Told(before *Assignment) {
	if a.told = new(a.Index); before != nil {
		a.told = before.told
	}
}

// Follows reports whether a was made from before by changes alone.
func (a *Assignment) Follows(before *Assignment) bool {
	return a != nil && before != nil && (a == before || a.told != nil && a.told == before.told)
}

// Known reports whether the managers have assigned anything. If not, the empty lists mean
// "unknown".
func (a *Assignment) Known() bool { return a != nil && a.Index > 0 }

// AllServices returns the services. It indexes the field Services anew in each call.
func (a *Assignment) AllServices() *spec.Catalog {
	switch {
	case a == nil:
		return nil
	case len(a.Services) > 0:
		return spec.NewCatalog(a.Services)
	}
	return a.Catalog
}

// Network returns a network by ID.
func (a *Assignment) Network(id string) (spec.Network, bool) {
	if a != nil {
		for _, n := range a.Networks {
			if n.ID == id {
				return n, true
			}
		}
	}
	return spec.Network{}, false
}

// Node returns a node by ID, or nil.
func (a *Assignment) Node(id string) *spec.Node {
	if i, ok := sort.Find(len(a.Nodes), func(i int) int { return strings.Compare(id, a.Nodes[i].ID) }); ok {
		return &a.Nodes[i]
	}
	return nil
}

// SameNodes reports whether two assignments share their list of nodes. An assignment shares it
// with the one before unless a node has changed.
func (a *Assignment) SameNodes(b *Assignment) bool {
	return a != nil && b != nil && len(a.Nodes) == len(b.Nodes) && len(a.Nodes) > 0 && &a.Nodes[0] == &b.Nodes[0]
}

// Everywhere returns the IDs of the networks that all nodes have, because of a published port.
func (a *Assignment) Everywhere() []string {
	var out []string
	for _, s := range a.AllServices().With(spec.Exposed) {
		out = append(out, s.Ingresses()...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Partners returns a node and the nodes that it exchanges packets with. In a cluster that isn't
// large, and for a node with a task behind a published port, these are all nodes.
func (a *Assignment) Partners(self string) []*spec.Node {
	if !a.Large || slices.ContainsFunc(a.Everywhere(), func(id string) bool { return slices.Contains(a.Hosts[id], self) }) {
		out := make([]*spec.Node, len(a.Nodes))
		for i := range a.Nodes {
			out[i] = &a.Nodes[i]
		}
		return out
	}
	ids := []string{self}
	for _, hosts := range a.Hosts {
		ids = append(ids, hosts...)
	}
	slices.Sort(ids)
	var out []*spec.Node
	for _, id := range slices.Compact(ids) {
		if n := a.Node(id); n != nil {
			out = append(out, n)
		}
	}
	return out
}

// hostPorts returns the ports that tasks publish on their own node, by task ID: those of the
// task and those of its service.
func (a *Assignment) hostPorts() map[string][]spec.Port {
	if a == nil {
		return nil
	}
	services := map[string][]spec.Port{}
	for _, s := range a.AllServices().With(spec.Exposed) {
		for _, p := range s.Ports {
			if p.Mode == spec.PortHost {
				services[s.ID] = append(services[s.ID], p)
			}
		}
	}
	out := map[string][]spec.Port{}
	for i := range a.Tasks {
		t := &a.Tasks[i]
		if ports := slices.Concat(t.Ports, services[t.Service]); len(ports) > 0 {
			out[t.ID] = ports
		}
	}
	return out
}
