package state

import (
	"bytes"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// EnableMesh has the nodes of a cluster start the mesh. Each then moves to its address there, and reports that.
type EnableMesh struct{}

// meshRules checks the nodes of a cluster against the mesh.
type meshRules struct {
	on       bool
	nodes    []*node
	services map[string]*service
}

// enable reports why the mesh can't be turned on.
func (m meshRules) enable() error {
	for _, n := range m.nodes {
		switch {
		case m.on || n.expelled:
		case n.Status != spec.NodeReady:
			return failf(ErrInUse, "node %s is %s, and would not find the cluster in the mesh: start it, or remove it", n.Name, n.Status)
		case n.Level < levels.V0_4:
			return failf(ErrLevel, "node %s runs a version without the mesh: upgrade shoal there", n.Name)
		case n.Addr.Is6() && len(m.nodes) > 1:
			return failf(ErrInvalid, "the nodes reach each other over IPv6, so they can't move into the mesh one by one: "+
				"create a new cluster with 'shoal init --mesh'")
		}
	}
	ports := map[int]bool{}
	for _, n := range m.nodes {
		ports[n.ControlPort] = true
	}
	for _, id := range slices.Sorted(maps.Keys(m.services)) {
		for _, p := range m.services[id].Ports {
			if p.Protocol == spec.UDP && ports[int(p.Published)] {
				return failf(ErrInUse, "service %s publishes port %d/udp, which the mesh needs: publish another", m.services[id].Spec.Name, p.Published)
			}
		}
	}
	return nil
}

// admit checks what a node says of the mesh, and gives it its own address there. was is nil for a new node.
func (m meshRules) admit(in *spec.Node, was *spec.MeshNode, number int) error {
	if !m.on {
		in.Mesh = nil
		return nil
	}
	if in.Mesh == nil {
		in.Mesh = was
	}
	if in.Mesh == nil {
		return nil
	}
	if err := in.Mesh.Validate(); err != nil {
		return failf(ErrInvalid, "node %s: %w", in.Name, err)
	}
	if (was == nil || !bytes.Equal(was.Key, in.Mesh.Key)) && slices.ContainsFunc(m.nodes, func(o *node) bool {
		return o.Mesh != nil && bytes.Equal(o.Mesh.Key, in.Mesh.Key)
	}) {
		return failf(ErrExists, "node %s has the key of another node for the mesh: run 'shoal leave --force' there, and join again", in.Name)
	}
	if spec.InMesh(in.Addr) {
		in.Addr = spec.MeshAddr(number)
	}
	return nil
}

func (s *State) mesh() meshRules {
	return meshRules{s.cluster != nil && s.cluster.Mesh, s.order, s.services}
}

func (s *State) enableMesh() Result {
	m := s.mesh()
	if err := m.enable(); err != nil || m.on {
		return Result{Err: err}
	}
	next := *s.cluster
	next.Mesh = true
	if s.rules >= levels.V1_0 {
		next.MeshIsolation = spec.IsolationOn
	}
	s.cluster, s.changed = &next, s.index
	s.event("cluster", "update", s.cluster.ID, s.cluster.ID, "mesh", "true")
	return Result{}
}
