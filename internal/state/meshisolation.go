package state

import "github.com/shoalnet/shoal/spec"

// isolateMesh is the migration that keeps tasks from the programs of other hosts in every mesh.
func isolateMesh(s *State) {
	if !s.mesh().on {
		return
	}
	next := *s.cluster
	next.MeshIsolation = spec.IsolationOn
	s.cluster = &next
}
