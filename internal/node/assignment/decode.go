package assignment

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Decode returns what a message says: all of an assignment, or what changed since the
// one that the message before it said. Lists that did not change are that one's own.
func Decode(msg *shoalv1.AssignmentsResponse, before *Assignment) (*Assignment, error) {
	if msg.Since != 0 && (before == nil || before.Index != msg.Since) {
		return nil, fmt.Errorf("the managers sent changes since index %d, which this node doesn't have; asking for the whole assignment", msg.Since)
	}
	a := &Assignment{Assignment: dataplane.Assignment{Index: msg.Index, Level: int(msg.Level), Large: msg.Large}}
	a.Proxy, a.Mesh, a.PlainTCP = api.ToProxy(msg.Proxy), msg.GetCluster().GetMesh(), msg.GetCluster().GetPlainTcp()
	a.MeshIsolation = msg.GetCluster().GetMeshIsolation()
	for _, t := range msg.Tasks {
		v, err := api.ToTask(t)
		if err != nil {
			return nil, err
		}
		a.Tasks = append(a.Tasks, v)
	}
	for _, n := range msg.Networks {
		v, err := api.ToNetwork(n)
		if err != nil {
			return nil, err
		}
		a.Networks = append(a.Networks, v)
	}
	for _, w := range msg.GetAddresses() {
		v, err := api.ToAddress(w)
		if err != nil {
			return nil, err
		}
		a.Addresses = append(a.Addresses, v)
	}
	var services []*spec.Service
	for _, s := range msg.Services {
		v, err := api.ToService(s)
		if err != nil {
			return nil, err
		}
		services = append(services, &v)
	}
	a.Nodes = slices.Grow(a.Nodes, len(msg.Nodes))
	for _, n := range msg.Nodes {
		v, err := api.ToNode(n)
		if err != nil {
			return nil, err
		}
		a.Nodes = append(a.Nodes, v)
	}
	for _, d := range msg.GetDismissed() {
		a.Dismissed = append(a.Dismissed, spec.Dismissal{Task: d.GetTask(), Network: d.GetNetwork()})
	}
	a.Trust = ToTrust(msg.Trust)
	if msg.Since == 0 {
		a.Told(nil)
		a.Catalog = a.Catalog.Edit(services, nil)
	} else {
		a.Told(&before.Assignment)
		gone := make(map[string]bool, len(msg.Gone))
		for _, id := range msg.Gone {
			gone[id] = true
		}
		a.Tasks = state.Merge(before.Tasks, a.Tasks, gone, func(t spec.Task) string { return t.ID })
		a.Catalog = before.AllServices().Edit(services, msg.Gone)
		a.Nodes = state.Merge(before.Nodes, a.Nodes, gone, func(n spec.Node) string { return n.ID })
		a.Dismissed = state.Merge(before.Dismissed, a.Dismissed, gone, spec.Dismissal.Key)
	}
	if a.Large {
		a.Hosts = map[string][]string{}
		for _, n := range a.Networks {
			if msg.Since != 0 && before.Hosts[n.ID] != nil {
				a.Hosts[n.ID] = before.Hosts[n.ID]
			}
		}
		for _, h := range msg.Hosts {
			a.Hosts[h.Network] = h.Nodes
		}
	}
	return a, nil
}
