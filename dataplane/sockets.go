package dataplane

import (
	"slices"

	"github.com/shoalnet/shoal/fastpath"
	"github.com/shoalnet/shoal/internal/sorted"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// desiredSockets takes the replicas from the VIP plane, which gets each View first. So sockets and
// rules always choose among the same replicas.
func (d *Dataplane) desiredSockets(v *spec.View) fastpath.Sockets {
	before := d.made.sockets
	d.made.sockets = map[string]socketServers{}
	return fastpath.DesiredSockets(v, func(n spec.Network) []fastpath.Server {
		of, _ := d.VIP.made.Network(n.ID)
		d.made.sockets[n.ID] = before[n.ID].update(of.Servers)
		return d.made.sockets[n.ID].are
	})
}

// socketServers are those servers of a network that need no memory of clients or connections.
type socketServers struct {
	of  []vip.Server
	are []fastpath.Server
}

// update selects them anew. It shares the lists of backends that have stayed the same.
func (was socketServers) update(all []vip.Server) socketServers {
	if sorted.Same(all, was.of) {
		return was
	}
	is, before := socketServers{all, make([]fastpath.Server, 0, len(was.are)+1)}, was.are
	for k := range all {
		s := &all[k]
		random := s.Policy == vip.Policy{Mode: spec.BalanceRandom}
		if len(s.Backends) == 0 || !random && s.Policy != (vip.Policy{}) {
			continue
		}
		for len(before) > 0 && before[0].VIP.Less(s.VIP) {
			before = before[1:]
		}
		var backends []fastpath.Backend
		same := func(a fastpath.Backend, b vip.Backend) bool { return a == fastpath.Backend(b) }
		if len(before) > 0 && slices.EqualFunc(before[0].Backends, s.Backends, same) {
			backends = before[0].Backends
		} else {
			for _, b := range s.Backends {
				backends = append(backends, fastpath.Backend(b))
			}
		}
		is.are = append(is.are, fastpath.Server{VIP: s.VIP, Random: random, Backends: backends})
	}
	return is
}
