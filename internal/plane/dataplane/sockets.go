package dataplane

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/sorted"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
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

// update selects them anew. It looks only at the backends of servers that have changed.
func (was socketServers) update(all []vip.Server) socketServers {
	if sorted.Same(all, was.of) {
		return was
	}
	var remove, add []fastpath.Server
	byVIP := func(a, b *vip.Server) int { return a.VIP.Compare(b.VIP) }
	sorted.Pairs(all, was.of, byVIP, func(s, old *vip.Server) {
		if s != nil && old != nil && s.Policy == old.Policy &&
			(sorted.Same(s.Backends, old.Backends) || slices.Equal(s.Backends, old.Backends)) {
			return
		}
		if server, ok := socketServer(s); ok {
			add = append(add, server)
		} else if server, ok := socketServer(old); ok {
			remove = append(remove, server)
		}
	})
	return socketServers{all, sorted.Patch(was.are, remove, add, fastpath.Server.Compare)}
}

// socketServer converts a server. It returns false for nil, and for one that sockets can't balance.
func socketServer(s *vip.Server) (out fastpath.Server, ok bool) {
	random := vip.Policy{Mode: spec.BalanceRandom}
	if s == nil || len(s.Backends) == 0 || s.Policy != random && s.Policy != (vip.Policy{}) {
		return out, false
	}
	out.VIP, out.Random = s.VIP, s.Policy == random
	for _, b := range s.Backends {
		out.Backends = append(out.Backends, fastpath.Backend(b))
	}
	return out, true
}
