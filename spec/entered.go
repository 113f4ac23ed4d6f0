package spec

import "slices"

// Entrance is an internal network by which published ports reach a task. Without a Task, it stands for the network
// itself.
type Entrance struct{ Network, Task string }

// Entrances returns the internal networks that published ports lead into on this node, also for each of its tasks. Only
// the connections of these ports pass the egress link of such a network.
func (v *View) Entrances() map[Entrance]bool {
	internal := map[string]bool{}
	for _, n := range v.Networks {
		if n.Internal {
			internal[n.ID] = true
		}
	}
	if len(internal) == 0 {
		return nil
	}
	out, services := map[Entrance]bool{}, v.AllServices()
	for _, s := range services.With(Exposed) {
		for _, id := range s.Ingresses() {
			if internal[id] {
				out[Entrance{Network: id}] = true
			}
		}
	}
	for _, b := range v.Sandboxes {
		s, own := services.Get(b.Service), v.ownEntrance(b)
		for _, a := range b.Attachments {
			if served := s != nil && s.EntersBy(a.Network); internal[a.Network] && (served || a.Network == own) {
				out[Entrance{Network: a.Network}], out[Entrance{a.Network, b.Task}] = true, true
			}
		}
	}
	return out
}

// ownEntrance returns the first network of a task with ports of its own, unless one of its networks has a way out.
func (v *View) ownEntrance(b Sandbox) (first string) {
	if len(b.Ports) == 0 {
		return ""
	}
	for _, a := range slices.Backward(b.Attachments) {
		switch n, ok := v.Network(a.Network); {
		case !ok || a.Leaving != 0 || n.OnLAN():
		case !n.Internal:
			return ""
		default:
			first = n.ID
		}
	}
	return first
}
