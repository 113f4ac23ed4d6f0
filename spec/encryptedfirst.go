package spec

import "slices"

// Published ports and routes lead over the network of the tasks' default route, which is their first with a way out. So a new
// service gets an encrypted network before the plain ones. Running tasks can't change their order, so a service keeps it.

// PutEncryptedFirst moves an encrypted network of a new service before the plain ones. find returns a network by ref.
func (s *ServiceSpec) PutEncryptedFirst(find func(ref string) Network) {
	s.moveFirst(slices.IndexFunc(s.Networks, func(a NetworkAttachment) bool { return find(a.Network).CouldEncryptPorts() }), find)
}

// KeepEncryptedFirst keeps the encrypted network before the plain ones that is the first of the service's present spec.
func (s *ServiceSpec) KeepEncryptedFirst(present *ServiceSpec, find func(ref string) Network) {
	i := present.firstWayOut(find)
	if i < 0 {
		return
	}
	if first := find(present.Networks[i].Network); first.Encrypted {
		s.moveFirst(slices.IndexFunc(s.Networks, func(a NetworkAttachment) bool { return find(a.Network).ID == first.ID }), find)
	}
}

// CouldEncryptPorts reports whether the network is encrypted, and takes the clients of published ports like any other.
func (n Network) CouldEncryptPorts() bool {
	return n.Encrypted && !n.Internal && n.Policy != PolicyDeny
}

func (s *ServiceSpec) firstWayOut(find func(ref string) Network) int {
	return slices.IndexFunc(s.Networks, func(a NetworkAttachment) bool { return !find(a.Network).Internal })
}

// moveFirst puts the network of an index in the place of the first with a way out, if that is a plain overlay.
func (s *ServiceSpec) moveFirst(from int, find func(ref string) Network) {
	to := s.firstWayOut(find)
	if from <= to {
		return
	}
	if first := find(s.Networks[to].Network); first.Driver == DriverOverlay && !first.Encrypted {
		moved := s.Networks[from]
		s.Networks = slices.Insert(slices.Delete(slices.Clone(s.Networks), from, from+1), to, moved)
	}
}
