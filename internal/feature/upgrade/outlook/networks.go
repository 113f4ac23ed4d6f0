package outlook

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

func (c Cluster) network(id string) spec.Network {
	if i := slices.IndexFunc(c.Networks, func(n spec.Network) bool { return n.ID == id }); i >= 0 {
		return c.Networks[i]
	}
	return spec.Network{}
}

// containersOnDefault names the containers whose successors will be on their node's own bridge.
func (c Cluster) containersOnDefault() (out []Change) {
	onDefault := func(a spec.Attachment) bool { return c.network(a.Network).Name == spec.DefaultNetwork }
	for _, t := range c.Tasks {
		if t.Service == "" && t.Docker != "" && slices.ContainsFunc(t.Attachments, onDefault) {
			out = append(out, Change{
				Kind: "container", Name: t.Name,
				Text: "it stays on the network default. New containers are on their node's own bridge, where they don't reach it",
				Hint: "After the upgrade, run 'docker network connect bridge " + t.ID + "' on its node. If it talks to services or " +
					"to other nodes, give its successor --network with an attachable overlay.",
			})
		}
	}
	return out
}

// leavesDefault reports a service that has got the default network only for its published ports.
func (c Cluster) leavesDefault(v *spec.Service) (text, hint string) {
	last := len(v.Spec.Networks) - 1
	if last < 1 || len(v.Spec.Ports) == 0 || spec.StackOf(v.Spec.Labels) == "" {
		return "", ""
	}
	leadsOut := func(a spec.NetworkAttachment) bool {
		n := c.network(a.Network)
		return !n.Internal && !n.OnLAN()
	}
	if c.network(v.Spec.Networks[last].Network).Name != spec.DefaultNetwork || slices.ContainsFunc(v.Spec.Networks[:last], leadsOut) {
		return "", ""
	}
	return "its next deploy takes it off the network default, unless its file names that. It keeps its published ports",
		"If it needs a way out, add a network that isn't internal to its key networks."
}
