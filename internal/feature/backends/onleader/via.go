package onleader

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file is about services whose servers only some nodes reach. The leader goes by the checks of these.

// connecting returns the nodes that are to connect to a service's servers. Those that already do come first.
func connecting(st *state.State, v spec.Service) []spec.Node {
	if len(v.Spec.BackendConstraints) == 0 {
		return nil
	}
	encrypted := slices.ContainsFunc(v.Spec.Networks, func(a spec.NetworkAttachment) bool {
		n, _ := st.Network(a.Network) // a service's networks exist
		return n.SendsEncrypted()
	})
	nodes := st.NodesWhere(func(n *spec.Node) bool {
		encrypts := n.Encrypts || !encrypted
		return n.Status == spec.NodeReady && encrypts && spec.Meets(n, v.Spec.BackendConstraints)
	})
	rank := func(n spec.Node) int {
		if i := slices.Index(v.Outside.Nodes, n.ID); i >= 0 {
			return i
		}
		return spec.MaxBackendNodes + n.Number
	}
	slices.SortFunc(nodes, func(a, b spec.Node) int { return cmp.Compare(rank(a), rank(b)) })
	return nodes[:min(len(nodes), spec.MaxBackendNodes)]
}

// followNodes gives a server the nodes that reach it, and its health by them. Their order stays, and so do the connections.
// Only a node that is drained moves to the end.
func followNodes(s *spec.OutsideServer, sp *spec.ServiceSpec, f facts) {
	at, every := backends.CheckOf(sp, *s)
	var via []string
	var failure string
	for _, n := range f.nodes {
		switch verdict, told := f.result(n.ID, at); {
		case every == 0 || verdict.Up || !told && slices.Contains(s.Via, n.ID):
			via = append(via, n.ID)
		case told:
			failure = cmp.Or(failure, fmt.Sprintf("%s at %s", verdict.Why, n.Name))
		}
	}
	rank := func(id string) (place int) {
		if place = slices.Index(s.Via, id); place < 0 {
			place = spec.MaxBackendNodes
		}
		if slices.ContainsFunc(f.nodes, func(n spec.Node) bool { return n.ID == id && n.Availability == spec.AvailabilityDrain }) {
			place += 2 * spec.MaxBackendNodes
		}
		return place
	}
	slices.SortStableFunc(via, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	switch s.Via = via; {
	case len(via) > 0:
		s.Health, s.Message = spec.BackendUp, ""
	case len(f.nodes) == 0:
		s.Health, s.Message = spec.BackendDown, "no node that is up meets "+strings.Join(sp.BackendConstraints, " and ")
	case len(failure) > 0:
		s.Health, s.Message = spec.BackendDown, failure
	default:
		s.Health, s.Message = "", ""
	}
}
