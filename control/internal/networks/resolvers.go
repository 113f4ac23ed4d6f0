package networks

import "net/netip"

// Resolvers has the nodes' resolvers.
type Resolvers struct {
	// Own returns those of this machine. It may be nil.
	Own func() []netip.Addr
}

// All returns the resolvers of all nodes.
func (r *Resolvers) All() []netip.Addr {
	if r.Own == nil {
		return nil
	}
	return r.Own()
}
