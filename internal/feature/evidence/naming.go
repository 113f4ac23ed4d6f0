package evidence

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// firstDynamic is the lowest port that Linux gives to clients.
const firstDynamic = 32768

// Ends names the ends of the connection that has left a trail. ours is false if the connection is none of Shoal's users.
func (s Scene) Ends(trail Trail) (e Ends, ours bool) {
	t := trail.asRequest()
	first := t.first()
	e = Ends{Protocol: first.Protocol, Client: first.Src.Addr(), Asked: first.Dst, Server: t.last().Dst, From: s.peer(first.Peer).ID}
	networks := s.networksOf(t)
	if networks == nil {
		networks = s.View.WithLANs()
	} else {
		e.Network = networks[len(networks)-1].ID
	}
	s.nameClient(&e, t, networks)
	arrivalUnseen := !first.in(InHost) && first.Place.ID != e.ClientTask && first.Kind != Tracked
	if arrivalUnseen || trail.sender() == client && s.fromUnknownNode(first) {
		e.From = UnknownNode
	}
	served := s.nameServer(&e, t, networks)
	ofCluster := served || e.Kind == FromTask || e.Kind == FromProxy
	isCall := isUnicast(e.Server.Addr(), networks) && !isLateAnswer(first)
	return e, ofCluster && isCall && !spec.RouterPrefix.Contains(e.Client)
}

// networksOf returns the networks that a packet has passed, in their order.
func (s Scene) networksOf(t Trail) (out []spec.Network) {
	for _, at := range t {
		if n, ok := s.View.Network(at.Place.ID); ok {
			out = append(out, n)
		}
	}
	return slices.CompactFunc(out, func(a, b spec.Network) bool { return a.ID == b.ID })
}

// isLateAnswer reports whether a datagram that seems to open a connection goes from a server's port to a client's.
func isLateAnswer(s *Sighting) bool {
	return s.Protocol == spec.UDP && s.Dst.Port() >= firstDynamic && s.Src.Port() < firstDynamic
}

// isUnicast reports whether an address is that of one machine, and not the broadcast address of one of some networks.
func isUnicast(a netip.Addr, networks []spec.Network) bool {
	isLastOf := func(p netip.Prefix) bool { return a.Is4() && p.Contains(a) && !p.Contains(a.Next()) }
	broadcast := slices.ContainsFunc(networks, func(n spec.Network) bool { return slices.ContainsFunc(n.Subnets, isLastOf) })
	return !broadcast && (a.IsGlobalUnicast() || a.IsLinkLocalUnicast())
}

// endpoint returns the endpoint with an address, and the name of its service, or else its own.
func (s Scene) endpoint(networks []spec.Network, a netip.Addr) (*spec.Endpoint, string) {
	for _, n := range networks {
		if found := s.View.AllEndpoints().At(n.ID, a); len(found) > 0 {
			svc, _ := s.View.Service(found[0].Service)
			return found[0], cmp.Or(svc.Spec.Name, shortName(found[0].TaskName, found[0].Task))
		}
	}
	return nil, ""
}

func (s Scene) nameClient(e *Ends, t Trail, networks []spec.Network) {
	ep, name := s.endpoint(networks, e.Client)
	behind := slices.IndexFunc(networks, func(n spec.Network) bool {
		_, link := n.Egress()
		return link == e.Client
	})
	switch at := t.first(); {
	case ep != nil:
		e.Kind, e.ClientTask, e.Source, e.Network = FromTask, ep.Task, name, cmp.Or(e.Network, ep.Network)
	case at.is(Sent, InTask) && t.sender() == client:
		e.Kind, e.ClientTask, e.Source = FromTask, at.Place.ID, strings.TrimPrefix(at.Place.Label, "task ")
	case at.noted(ByProxy), e.Client == reserved.ProxyAddr, e.Client == reserved.ProxyAddr6:
		e.Kind, e.Source, e.Client = FromProxy, Proxy, reserved.ProxyAddr
	case behind >= 0:
		e.Kind, e.Source, e.Network = FromTask, "(a task)", networks[behind].ID
	case s.IsLocal(e.Client) && !isAtUplink(at):
		e.Kind, e.Source = FromNode, s.Node
	default:
		e.Kind, e.Source = FromOutside, e.Client.String()
	}
}

// isAtUplink reports whether a packet is outside of VXLAN at a device of the host that leads to other machines.
func isAtUplink(at *Sighting) bool {
	outerDevice := at.in(InHost) && at.Device != "" && !at.isInner()
	return outerDevice && !at.Peer.IsValid()
}

// nameServer reports whether the server is a task, a service or the proxy.
func (s Scene) nameServer(e *Ends, t Trail, networks []spec.Network) bool {
	for _, at := range slices.Backward(t) {
		if ep, name := s.endpoint(networks, at.Dst.Addr()); ep != nil {
			e.ServerTask, e.Service, e.Destination, e.Replica = ep.Task, ep.Service, name, shortName(ep.TaskName, ep.Task)
			e.Network = cmp.Or(e.Network, ep.Network)
			return true
		}
		for _, n := range networks {
			if found := s.View.AllServices().At(n.ID, at.Dst.Addr()); len(found) > 0 {
				e.Service, e.Destination, e.Network = found[0].ID, found[0].Spec.Name, n.ID
				return true
			}
		}
		if at.in(InHost) && s.IsLocal(at.Dst.Addr()) && s.namePublisher(e, at.Dst) {
			return true
		}
	}
	e.Destination = e.Asked.Addr().String()
	if e.Kind == FromProxy {
		e.Destination = anyReplica
	}
	return false
}

// namePublisher reports whether the node publishes a port.
func (s Scene) namePublisher(e *Ends, to netip.AddrPort) bool {
	matches := func(p spec.Port) bool { return publishes(p, e.Protocol, to) }
	for _, box := range s.View.Sandboxes {
		if slices.ContainsFunc(box.Ports, matches) {
			svc, _ := s.View.Service(box.Service)
			e.Service, e.Destination = box.Service, cmp.Or(svc.Spec.Name, shortName(box.Name, box.Task))
			return true
		}
	}
	for _, svc := range s.View.AllServices().With(spec.Exposed) {
		if slices.ContainsFunc(svc.Ports, func(p spec.Port) bool { return matches(p) && s.servesHere(svc.ID, p, to.Addr()) }) {
			e.Service, e.Destination, e.Network = svc.ID, svc.Spec.Name, cmp.Or(e.Network, svc.Ingress)
			return true
		}
	}
	webPort := to.Port() == spec.HTTPPort || to.Port() == spec.HTTPSPort
	if s.Routes && e.Protocol == spec.TCP && webPort {
		e.Destination = Proxy
		return true
	}
	return false
}

// publishes reports whether a published port takes the packets for a destination.
func publishes(p spec.Port, protocol string, to netip.AddrPort) bool {
	hasAddr := !p.Addr.IsValid() || p.Addr.IsUnspecified() || p.Addr == to.Addr()
	return hasAddr && p.Published == to.Port() && p.Protocol == protocol
}

// servesHere reports whether this node has a service's port at one of its addresses.
func (s Scene) servesHere(service string, p spec.Port, at netip.Addr) bool {
	if p.Floating != "" {
		floating, _ := s.View.AddressNamed(p.Floating)
		if !slices.Contains(s.View.ArrivesAt(floating), at) {
			return false
		}
	}
	// Other modes have the port only where a replica runs.
	return p.Mode == spec.PortIngress || slices.ContainsFunc(s.View.Sandboxes, func(box spec.Sandbox) bool { return box.Service == service })
}
