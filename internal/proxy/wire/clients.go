package wire

import (
	"net/netip"
	"slices"
)

// Client returns the address that replicas are told for a connection's source. The node's own tasks have the node's.
func (s *Settings) Client(source netip.Addr) netip.Addr {
	if slices.ContainsFunc(s.Tasks, func(p netip.Prefix) bool { return p.Contains(source) }) {
		return s.Node
	}
	return source
}

// Ruled returns the address that a service's rules decide on. As at a published port, the node's own programs have the
// node's address.
func (s *Settings) Ruled(client netip.Addr) netip.Addr {
	if client.IsLoopback() {
		return s.Node
	}
	return client
}

// Allows reports whether a client may use the routes to a port.
func (s *Service) Allows(client netip.Addr, port uint16) bool {
	return !s.Restricted || slices.ContainsFunc(s.Clients, func(c Clients) bool {
		return c.Prefix.Contains(client) && (c.Port == 0 || c.Port == port)
	})
}
