package wire

import (
	"net/netip"
	"slices"
)

// Client returns the address that replicas are told for a connection's source. The node's own tasks have the node's.
func (s *Settings) Client(source netip.Addr) netip.Addr {
	if Contains(s.Tasks, source) {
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

// Trusts reports whether an address is that of a trusted proxy in front.
func (s *Settings) Trusts(a netip.Addr) bool { return Contains(s.Trusted, a) }

// HasLeft reports whether an address is a floating one that another node has now.
func (s *Settings) HasLeft(a netip.Addr) bool { return slices.Contains(s.Left, a) }

// Contains reports whether one of some subnets has an address.
func Contains(subnets []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(a) })
}
