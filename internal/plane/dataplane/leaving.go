package dataplane

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// The managers remove a service, or take it off a network, in one step. Its tasks follow later. Until they have, the
// View keeps what they need: their rules, and the way of their published ports.

// The planes tell the forms of a service apart by its Version. These bits mark the forms that no manager has made.
const (
	versionRuled = 1 << (63 - iota)
	versionMoving
	versionMoved
)

// leavers remembers the services whose tasks are still on networks that the services have left.
type leavers struct {
	services *spec.Catalog // of the last View, as the managers have them
	networks []spec.Network
	left     map[string]*leaver // by the service's ID
	applied  generations        // of the planes' newest passes

	// The last Catalogs that were derived, and what from.
	moving, ruled derived
}

// leaver is the past of one service.
type leaver struct {
	last *spec.Service            // its last form before it left anything
	on   []spec.NetworkAttachment // networks that it has left
	// from is set while its published ports leave a network for another, and vips are its virtual IPs there.
	from *spec.Network
	vips spec.VIPs
	// moved: they lead to the new network already.
	moved bool
	// waits: the ports stay only until the planes have applied offered, the first View with replicas on the new network.
	waits   bool
	offered generations
}

// derived is a Catalog with other forms of some services.
type derived struct {
	of, catalog *spec.Catalog
	forms       map[string]*spec.Service
}

// with returns a Catalog that has some forms in place of its own. It returns the same Catalog while nothing changes.
func (d *derived) with(of *spec.Catalog, forms []*spec.Service) *spec.Catalog {
	same := of == d.of && len(forms) == len(d.forms)
	now := make(map[string]*spec.Service, len(forms))
	for i, s := range forms {
		if was := d.forms[s.ID]; was != nil && was.Version == s.Version && len(was.Spec.Networks) == len(s.Spec.Networks) {
			forms[i] = was
		} else {
			same = false
		}
		now[s.ID] = forms[i]
	}
	if !same {
		*d = derived{of, of.Edit(forms, nil), now}
	}
	return d.catalog
}

// note takes the services and networks that the managers have assigned. It returns the networks that this node
// keeps for the ports that are leaving them.
func (l *leavers) note(services *spec.Catalog, networks []spec.Network) (kept []spec.Network) {
	for was, is := range services.Revised(l.services) {
		if was != nil {
			l.leave(was, is)
		}
	}
	l.services, l.networks = services, networks
	for _, x := range l.left {
		if x.from != nil {
			kept = append(kept, *x.from)
		}
	}
	return kept
}

// leave notes the change of a service. is is nil if it was removed.
func (l *leavers) leave(was, is *spec.Service) {
	on := func(a spec.NetworkAttachment) bool { return is != nil && is.On(a.Network) }
	x := l.left[was.ID]
	if x == nil {
		x = &leaver{}
	}
	if x.on = slices.DeleteFunc(slices.Concat(x.on, was.Spec.Networks), on); len(x.on) == 0 {
		delete(l.left, was.ID)
		return
	}
	if is == nil || is.Ingress != was.Ingress {
		x.offered = nil
	}
	x.last = was
	portless := is == nil || is.Ingress == ""
	back := !portless && x.from != nil && is.On(x.from.ID)
	if portless || back {
		x.from = nil
	}
	// In a rollback, ports that have moved must move again.
	if !portless && !is.On(was.Ingress) && (!back || x.moved) {
		if i := slices.IndexFunc(l.networks, func(n spec.Network) bool { return n.ID == was.Ingress }); i >= 0 {
			x.from, x.vips = new(l.networks[i]), spec.VIPs{Network: was.Ingress, Addrs: was.VIPsOn(was.Ingress)}
		}
	}
	if l.left == nil {
		l.left = map[string]*leaver{}
	}
	l.left[was.ID] = x
}

// keep adds to a View what the tasks need that haven't followed their services yet. It reports whether it has forgotten
// a network that the View still has.
func (l *leavers) keep(v *spec.View) (again bool) {
	var moving, ruled []*spec.Service
	var promoted []*spec.Endpoint
	for _, id := range slices.Sorted(maps.Keys(l.left)) {
		x, is := l.left[id], l.services.Get(id)
		x.waits = false
		x.on = slices.DeleteFunc(x.on, func(a spec.NetworkAttachment) bool { return !hasTasks(v, id, a.Network) })
		if x.from != nil && !slices.ContainsFunc(x.on, func(a spec.NetworkAttachment) bool { return a.Network == x.from.ID }) {
			x.from, again = nil, true
		}
		if len(x.on) == 0 {
			delete(l.left, id)
			continue
		}
		if x.from != nil {
			form, still := x.moving(is, v.AllEndpoints(), x.offered != nil && l.applied.reached(x.offered))
			is, moving, promoted = form, append(moving, form), append(promoted, still...)
		}
		ruled = append(ruled, x.ruled(is))
	}
	if len(ruled) == 0 {
		l.moving, l.ruled = derived{}, derived{}
		return again
	}
	if len(moving) > 0 {
		v.Catalog, v.Roster = l.moving.with(v.AllServices(), moving), v.AllEndpoints().Edit(promoted, nil)
		if len(v.Services) > 0 {
			v.Services = v.Catalog.Copies()
		}
		if len(v.Endpoints) > 0 {
			v.Endpoints = v.Roster.Copies()
		}
	}
	v.Ruled = l.ruled.with(v.AllServices(), ruled)
	return again
}

// offered notes that the planes have got the whole of the last View. It returns the generations at which the next ports
// can move, or nil if none wait.
func (l *leavers) offered(gens generations) (next generations) {
	for _, x := range l.left {
		if !x.waits {
			continue
		}
		if x.offered == nil {
			x.offered = gens
		}
		if next == nil || next.reached(x.offered) {
			next = x.offered
		}
	}
	return next
}

// hasTasks reports whether a service has tasks on a network.
func hasTasks(v *spec.View, service, network string) bool {
	return slices.ContainsFunc(v.AllEndpoints().Of(service), func(e *spec.Endpoint) bool { return e.Network == network }) ||
		slices.ContainsFunc(v.Sandboxes, func(b spec.Sandbox) bool {
			return b.Service == service && slices.ContainsFunc(b.Attachments, func(a spec.Attachment) bool { return a.Network == network })
		})
}

// moving returns a service on both its old and its new network. Its ports lead to the old one while that has an active
// endpoint, and then until this node is ready on the new one. still has the endpoints that drain on the old network as
// active ones, because the load balancer must not let go of them before the ports do.
func (x *leaver) moving(is *spec.Service, endpoints *spec.Roster, ready bool) (form *spec.Service, still []*spec.Endpoint) {
	s, old := *is, x.from.ID
	stays := false
	for _, e := range endpoints.Of(s.ID) {
		if e.Network != old {
			continue
		}
		if next := endpoints.Find(e.Task, s.Ingress, e.Node); e.State == spec.EndpointActive {
			stays = true
		} else if e.State == spec.EndpointDraining && next != nil && next.State == spec.EndpointActive {
			still = append(still, new(*e))
			still[len(still)-1].State = spec.EndpointActive
		}
	}
	i := slices.IndexFunc(x.on, func(a spec.NetworkAttachment) bool { return a.Network == old })
	s.Spec.Networks = append(slices.Clip(s.Spec.Networks), x.on[i])
	if len(x.vips.Addrs) > 0 {
		s.VIPs = append(slices.Clip(s.VIPs), x.vips)
	}
	x.waits = !stays && !ready && len(still) > 0
	if x.moved = !stays && !x.waits; !x.moved {
		s.Version, s.Ingress, s.MoreIngress = s.Version|versionMoving, old, is.Ingresses()
	} else {
		s.Version, s.MoreIngress = s.Version|versionMoved, append(slices.Clip(s.MoreIngress), old)
	}
	return &s, still
}

// ruled returns a service for its rules, on the networks that it has left, too. is is nil if it was removed.
func (x *leaver) ruled(is *spec.Service) *spec.Service {
	s := *x.last
	if s.Spec.Networks, s.VIPs = nil, nil; is != nil {
		s = *is
	}
	s.Spec.Networks = slices.Clip(s.Spec.Networks)
	for _, a := range x.on {
		if !s.On(a.Network) {
			s.Spec.Networks = append(s.Spec.Networks, a)
		}
	}
	s.Version |= versionRuled | uint64(len(x.on)&0xff)<<48
	return &s
}

// removed returns the last form of a removed service whose tasks are still there, or nil.
func (l *leavers) removed(id string) *spec.Service {
	if x := l.left[id]; x != nil && l.services.Get(id) == nil {
		return x.last
	}
	return nil
}
