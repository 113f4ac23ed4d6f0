package dataplane

import (
	"github.com/shoalnet/shoal/fastpath"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// desiredSockets takes the replicas from the VIP plane, which gets each View first. So sockets and
// rules always choose among the same replicas.
func (d *Dataplane) desiredSockets(v *spec.View) fastpath.Sockets {
	return fastpath.DesiredSockets(v, func(n spec.Network) []fastpath.Server {
		of, _ := d.VIP.made.Network(n.ID)
		return socketServers(of.Servers)
	})
}

// socketServers returns the servers that need no memory of clients or connections.
func socketServers(all []vip.Server) (out []fastpath.Server) {
	for _, s := range all {
		random := s.Policy == vip.Policy{Mode: spec.BalanceRandom}
		if !random && s.Policy != (vip.Policy{}) {
			continue
		}
		backends := make([]fastpath.Backend, len(s.Backends))
		for i, b := range s.Backends {
			backends[i] = fastpath.Backend(b)
		}
		out = append(out, fastpath.Server{VIP: s.VIP, Random: random, Backends: backends})
	}
	return out
}
