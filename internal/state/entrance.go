package state

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// entrances returns the networks by which published ports can reach a task: those with a way out, or else the internal
// ones. These stay closed to all other traffic.
func (s *State) entrances(on []spec.NetworkAttachment) (out []*network) {
	for _, a := range on {
		if n := s.networks[a.Network]; n.Wired() && !n.OnLAN() {
			out = append(out, n)
		}
	}
	if s.rules >= levels.V1_2 && !slices.ContainsFunc(out, (*network).leadsOut) {
		return out
	}
	return slices.DeleteFunc(out, func(n *network) bool { return n.Internal })
}

// checkEntrance refuses to publish ports on an internal network while a ready node can't serve them.
func (s *State) checkEntrance(owner string, n *network) error {
	for _, node := range s.order {
		if n.Internal && node.Status == spec.NodeReady && node.Level < levels.V1_2 {
			return failf(ErrLevel, "%s: node %s can't publish ports of the internal network %s: upgrade Shoal there", owner, node.Name, n.Name)
		}
	}
	return nil
}

// errNoEntrance is the error for published ports of a service or task without entrances.
func (s *State) errNoEntrance(owner string, on []spec.NetworkAttachment) error {
	if slices.ContainsFunc(on, func(a spec.NetworkAttachment) bool { return s.networks[a.Network].Internal }) {
		return failf(ErrInvalid, "%s: published ports need a network that isn't internal until all managers run Shoal 1.2: "+
			"upgrade them, or add one with --network", owner)
	}
	return failf(ErrInvalid, "%s: published ports need a network other than host and none: add one with --network", owner)
}
