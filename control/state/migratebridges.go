package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// joinNodeBridges is the migration that connects the containers of Docker's socket on the default network to their
// nodes' bridges too. So they keep their peers, and new containers reach them.
func joinNodeBridges(s *State) {
	bridges := map[string]string{} // by node
	for id, w := range s.networks {
		if spec.IsNodeBridge(w.Name, w.Node) {
			bridges[w.Node] = id
		}
	}
	onDefault := func(a spec.NetworkAttachment) bool { return a.Network == s.defaultNet }
	for _, id := range slices.Sorted(maps.Keys(s.standalone)) {
		t := s.standalone[id]
		if t.Docker == "" || t.Desired == spec.DesiredRemove || !slices.ContainsFunc(t.wants(), onDefault) {
			continue
		}
		if bridges[t.Node] == "" {
			bridges[t.Node] = spec.DerivedID(t.Node + "/" + spec.DriverBridge)
			c := &CreateNetwork{Engine: t.Node, Network: spec.Network{
				ID: bridges[t.Node], Name: spec.NodeBridge(t.Node), Driver: spec.DriverBridge, Node: t.Node, Created: t.Created,
				ByWorker: s.RoleOf(t.Node) != spec.RoleManager,
			}}
			s.GuideSubnet(c, nil)
			s.createNetwork(c)
		}
		s.connectNetwork(&ConnectNetwork{Network: bridges[t.Node], Target: id}) // if that fails, the container stays as it is
	}
}
