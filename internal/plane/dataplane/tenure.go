package dataplane

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A stable address goes to the slot's next task while the last one may still run, on a node that is cut off or has no
// agent. So two endpoints can claim it. Each node keeps only the one with the higher tenure. That needs no manager, and
// holds on the old task's own node too, which takes that task off the network.

// tenures follows the endpoints that have a tenure.
type tenures struct {
	roster   *spec.Roster
	current  map[routeKey]*spec.Endpoint // those of roster
	last     map[slotKey]tenant
	services *spec.Catalog
	networks []spec.Network // of the last View that was complete
	moved    map[string][]netip.Addr
	// early is set in an agent's first seconds. It may hear of an old task before its successor then, though its node's
	// connections have long been those of the successor.
	early bool
}

type slotKey struct {
	service, network string
	slot             int
}

// tenant is the newest task that was seen with a slot's addresses.
type tenant struct {
	tenure uint64
	closed bool // it has ended in good order, which has closed its connections
}

// settle takes the endpoints and interfaces out of a View whose addresses belong to a later task.
func (k *tenures) settle(v *spec.View) {
	k.follow(v)
	if v.Complete {
		k.networks = v.WithLANs()
	}
	if len(k.current) == 0 && !slices.ContainsFunc(v.Away, func(e spec.Endpoint) bool { return e.Tenure != 0 }) {
		return
	}
	rosters := [...]*spec.Roster{v.Roster, spec.NewRoster(v.Away)}
	// A tenure counts only in a service with stable addresses, so a false one can't displace any other task.
	stable := func(service string) bool {
		s := k.services.Get(service)
		return s != nil && s.Stable
	}
	outranked := func(service, network string, addrs []netip.Addr, tenure uint64) bool {
		later := func(e *spec.Endpoint) bool { return e.Service == service && e.Tenure > tenure }
		return stable(service) && slices.ContainsFunc(addrs, func(a netip.Addr) bool {
			return slices.ContainsFunc(rosters[0].At(network, a), later) || slices.ContainsFunc(rosters[1].At(network, a), later)
		})
	}
	over := func(e spec.Endpoint) bool { return outranked(e.Service, e.Network, e.Addrs, e.Tenure) }
	var remove []*spec.Endpoint
	for _, e := range slices.AppendSeq(slices.Clone(rosters[1].All()), maps.Values(k.current)) {
		for _, a := range e.Addrs {
			for _, rival := range v.Roster.At(e.Network, a) {
				if rival.Service == e.Service && rival.Tenure < e.Tenure && stable(e.Service) && !slices.Contains(remove, rival) {
					remove = append(remove, rival)
				}
			}
		}
	}
	for i := range v.Sandboxes {
		s := &v.Sandboxes[i]
		lost := func(a spec.Attachment) bool { return outranked(s.Service, a.Network, a.Addrs, a.Tenure) }
		if slices.ContainsFunc(s.Attachments, lost) {
			s.Attachments = slices.DeleteFunc(slices.Clone(s.Attachments), lost)
		}
	}
	v.Away = slices.DeleteFunc(slices.Clone(v.Away), over)
	if v.Roster = v.Roster.Edit(nil, remove); len(remove) > 0 && len(v.Endpoints) > 0 {
		v.Endpoints = v.Roster.Copies()
	}
}

// follow notes what has changed among a View's endpoints.
func (k *tenures) follow(v *spec.View) {
	if k.current == nil {
		k.current, k.last = map[routeKey]*spec.Endpoint{}, map[slotKey]tenant{}
	}
	var arrived []*spec.Endpoint
	for was, is := range v.Roster.Since(k.roster) {
		if was != nil && was.Tenure != 0 {
			delete(k.current, routeOf(was))
			p, known := v.Peer(was.Node)
			closed := is == nil && was.State == spec.EndpointDraining && known && p.Liveness == spec.PeerAlive
			if key := slotOf(was); k.last[key].tenure == was.Tenure {
				k.last[key] = tenant{was.Tenure, closed}
			}
		}
		if is != nil && is.Tenure != 0 {
			k.current[routeOf(is)], arrived = is, append(arrived, is)
		}
	}
	services := v.AllServices()
	for _, e := range arrived {
		k.arrive(e, v.Roster, services)
	}
	if services != k.services {
		maps.DeleteFunc(k.last, func(key slotKey, _ tenant) bool { return services.Get(key.service) == nil })
		k.services = services
	}
	k.roster = v.Roster
}

func slotOf(e *spec.Endpoint) slotKey { return slotKey{e.Service, e.Network, e.Slot} }

// arrive notes an endpoint. If it is a slot's next task, connections to its addresses may be those of the last one.
func (k *tenures) arrive(e *spec.Endpoint, all *spec.Roster, services *spec.Catalog) {
	before, seen := k.last[slotOf(e)]
	if e.Tenure <= before.tenure {
		return
	}
	k.last[slotOf(e)] = tenant{tenure: e.Tenure}
	replaces := seen && !before.closed && (!k.early || e.State == spec.EndpointStarting)
	if !seen && len(e.Addrs) > 0 {
		// The last task may have had no tenure. But a new agent also finds tasks that have had their addresses for long,
		// some of them late.
		watched := k.services.Get(e.Service) != nil &&
			slices.ContainsFunc(k.networks, func(n spec.Network) bool { return n.ID == e.Network })
		replaces = watched && (e.State == spec.EndpointStarting || !k.early && len(all.At(e.Network, e.Addrs[0])) > 1)
	}
	if s := services.Get(e.Service); replaces && s != nil && s.Stable {
		if k.moved == nil {
			k.moved = map[string][]netip.Addr{}
		}
		k.moved[e.Network] = append(k.moved[e.Network], e.Addrs...)
	}
}

// takeMoved returns the addresses whose connections have to be reset, by network ID, and forgets them.
func (k *tenures) takeMoved() (moved map[string][]netip.Addr) {
	moved, k.moved = k.moved, nil
	return moved
}
