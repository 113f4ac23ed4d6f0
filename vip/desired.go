package vip

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/sorted"
	"github.com/shoalnet/shoal/spec"
)

// State is every virtual server of one node: wanted ([Desired]) or observed
// ([Dataplane.Observe]). It is a value to read, never to change.
type State struct {
	// Complete (wanted only): what is not in this State does not exist and
	// may be removed from the kernel. See spec.View.Complete.
	Complete bool
	Networks []Network // by ID
}

// Network is the virtual servers of one network, in the network's overlay
// namespace on this node.
type Network struct {
	ID, Name  string
	Namespace string         // name under spec.NetnsDir
	Subnets   []netip.Prefix // of spec.Network, in its order
	Gateways  []netip.Addr   // of spec.Network, in its order
	// Locals are the addresses of the network's endpoints on this node that have
	// started, in order: those that may be balanced to themselves (hairpin).
	Locals  []netip.Addr
	Servers []Server // by VIP
	// Orphans (wanted only) are the addresses, in order, of endpoints whose
	// service is not in the View any more: it was removed, and its tasks are
	// on their way out. See [Diff].
	Orphans []netip.Addr
	// Claimed (wanted only) are the addresses, in order, of all endpoints.
	Claimed []netip.Addr
	// Routed (wanted only) has the backends of the services whose routes lead to this network, by service ID. They
	// have IPv4 addresses if the network has any.
	Routed map[string][]Backend

	// Absent (observed only): the namespace does not exist.
	Absent bool
	// Stranded (observed only) are the lost backends that may still have UDP flows. See [MoveFlows].
	Stranded []Way
	// Fault (observed only) says what is wrong with the part that all servers
	// of the namespace share; empty when it is as it should be.
	Fault string
}

// Server is one virtual address of one service.
type Server struct {
	VIP  netip.Addr
	Mark uint32 // spec.Network.VIPMark
	// Service and Name are the ID and the name of the service (wanted only).
	Service, Name string
	Policy        Policy
	Backends      []Backend // by address
	// Lost (wanted only) are the addresses, in order, of the backends without weight that get no packets any more.
	Lost []netip.Addr

	// Addressed (observed only): the VIP is an address of lo, and ours.
	Addressed bool
	// Open (observed only): new connections are balanced, not refused.
	Open bool
	// Fault (observed only) says what of the server is missing or wrong
	// although its backends may be right; empty when nothing is.
	Fault string
	// Stale (observed only): something is left of another Policy, or of a removed backend, that can go now.
	Stale bool
}

// Backend is where a Server's connections go.
type Backend struct {
	Addr   netip.Addr
	Weight int // its share of new connections; 0: it keeps those it has
}

func (s Server) same(o Server) bool {
	return s.VIP == o.VIP && s.Mark == o.Mark && s.Service == o.Service && s.Name == o.Name && s.Addressed == o.Addressed && s.Open == o.Open && s.Fault == o.Fault && s.Stale == o.Stale &&
		s.Policy == o.Policy && sameBackends(s.Backends, o.Backends) && slices.Equal(s.Lost, o.Lost)
}

// sameBackends doesn't read lists that are shared. Among thousands of servers, each read is a cache miss.
func sameBackends(a, b []Backend) bool { return sorted.Same(a, b) || slices.Equal(a, b) }

// Takes lists the addresses of the backends that take new connections.
func (s Server) Takes() []netip.Addr {
	var out []netip.Addr
	for _, b := range s.Backends {
		if b.Weight > 0 {
			out = append(out, b.Addr)
		}
	}
	return out
}

// Drains lists the addresses of the backends that only keep connections.
func (s Server) Drains() []netip.Addr {
	var out []netip.Addr
	for _, b := range s.Backends {
		if b.Weight <= 0 {
			out = append(out, b.Addr)
		}
	}
	return out
}

// Backend returns the backend with an address.
func (s Server) Backend(a netip.Addr) (Backend, bool) {
	for _, b := range s.Backends {
		if b.Addr == a {
			return b, true
		}
	}
	return Backend{}, false
}

// Network returns a network by ID.
func (s State) Network(id string) (Network, bool) {
	i, ok := slices.BinarySearchFunc(s.Networks, id, func(n Network, id string) int { return strings.Compare(n.ID, id) })
	if !ok {
		return Network{}, false
	}
	return s.Networks[i], true
}

// Server returns a server by VIP.
func (n Network) Server(vip netip.Addr) (Server, bool) {
	i, ok := slices.BinarySearchFunc(n.Servers, vip, func(s Server, a netip.Addr) int { return s.VIP.Compare(a) })
	if !ok {
		return Server{}, false
	}
	return n.Servers[i], true
}

// Is tells whether two are one network: what is wanted, or found, of it may differ.
func (n Network) Is(o Network) bool {
	return n.ID == o.ID && n.Name == o.Name && n.Namespace == o.Namespace && slices.Equal(n.Subnets, o.Subnets) && slices.Equal(n.Gateways, o.Gateways)
}

// header is n without its servers, which is what operations carry along.
func (n Network) header() Network {
	n.Servers, n.Orphans, n.Claimed, n.Routed = nil, nil, nil, nil
	return n
}

// VIPOf is the inverse of spec.Network.VIPMark for this network.
func (n Network) VIPOf(mark uint32) (netip.Addr, bool) {
	i := int(mark >> 24 & 15)
	if mark&spec.MarkKindMask != spec.VIPMarkBase || i >= len(n.Subnets) {
		return netip.Addr{}, false
	}
	b := n.Subnets[i].Addr().AsSlice()
	for k, sh := len(b)-3, 16; sh >= 0; k, sh = k+1, sh-8 {
		b[k] ^= byte(mark >> sh)
	}
	a, ok := netip.AddrFromSlice(b)
	return a, ok && n.Subnets[i].Contains(a)
}

// MarkOf is spec.Network.VIPMark for this network.
func (n Network) MarkOf(a netip.Addr) (uint32, bool) {
	return spec.Network{Subnets: n.Subnets}.VIPMark(a)
}

// Contains tells whether a lies in one of the network's subnets and is not a
// gateway: whether it can be a VIP or a backend.
func (n Network) Contains(a netip.Addr) bool {
	return !slices.Contains(n.Gateways, a) && slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Reads are the parts of a View that Desired is made of.
const Reads = spec.ChangedSelf | spec.ChangedPeers | spec.ChangedNetworks | spec.ChangedServices | spec.ChangedEndpoints | spec.ChangedStates

// Desired is the State that v asks for. It is pure, total (a View holds what
// others gossiped; nonsense in it is left out, never a panic) and
// deterministic.
//
// A backend of a VIP is an endpoint of the service on the VIP's network, with
// an address of the VIP's family:
//
//   - active, on an alive node: takes connections;
//   - active, on a suspected node (or one that is not known yet): weight 0 if
//     the VIP has a backend of the first kind, else it takes connections;
//   - active, on a node that this one does not reach by the data path, or whose machine is silent: weight 0 if
//     the VIP has a backend of the first two kinds, else it takes connections;
//   - draining: weight 0;
//   - starting, or on a dead node: not a backend.
//
// Those that take connections have weight 1, unless the service has weights or prefers near
// replicas (see [spec.Balance]), or has a canary.
//
// If two endpoints claim one address (an old record beside its successor), the
// more willing one counts.
func Desired(v *spec.View) State { return State{}.Update(v, nil) }

// Update returns Desired of a View that differs from the one that s was made of only on some
// networks.
func (s State) Update(v *spec.View, changed map[string]bool) State {
	return s.update(index(v), changed)
}

// indexed is a View with its services and endpoints.
type indexed struct {
	*spec.View
	services  *spec.Catalog
	endpoints *spec.Roster
}

func index(v *spec.View) indexed { return indexed{v, v.AllServices(), v.AllEndpoints()} }

func (s State) update(v indexed, changed map[string]bool) State {
	st := State{Complete: v.Complete}
	for _, n := range v.Networks {
		want, ok := s.Network(n.ID)
		if !ok || changed[n.ID] {
			want = desiredNetwork(v, n, nil)
		}
		st.Networks = append(st.Networks, want)
	}
	slices.SortFunc(st.Networks, func(a, b Network) int { return strings.Compare(a.ID, b.ID) })
	return st
}

// will is how much an endpoint wants new connections.
type will int

const (
	drains will = iota
	unreached
	suspected
	takes
)

// desiredNetwork derives a network's servers, or only those of a part.
func desiredNetwork(v indexed, n spec.Network, only *part) Network {
	services := v.services
	out := Network{ID: n.ID, Name: n.Name, Namespace: spec.OverlayNetns(v.Instance, n),
		Subnets: slices.Clone(n.Subnets), Gateways: slices.Clone(n.Gateways)}

	wills := map[string]*replicas{} // by service ID
	locals, orphans, claimed := map[netip.Addr]bool{}, map[netip.Addr]bool{}, map[netip.Addr]bool{}
	for _, e := range only.endpoints(v.endpoints, n.ID) {
		if e.Network != n.ID {
			continue
		}
		var w will
		switch p, known := v.Peer(e.Node); {
		case e.State == spec.EndpointDraining:
			w = drains
		case e.Node == v.Self:
			w = takes
		case outOfReach(p):
			w = unreached
		case known && p.Liveness == spec.PeerAlive:
			w = takes
		default:
			w = suspected
		}
		p, known := v.Peer(e.Node)
		dead := known && p.Liveness == spec.PeerDead && e.Node != v.Self
		for _, a := range e.Addrs {
			if !n.Contains(a) || n.IsGateway(a) || holder(services, n.ID, a) != nil {
				continue
			}
			claimed[a] = true
			if e.Node == v.Self && e.State != spec.EndpointStarting {
				locals[a] = true
			}
			if e.Service == "" || dead || (e.State != spec.EndpointActive && e.State != spec.EndpointDraining) {
				continue
			}
			if services.Get(e.Service) == nil {
				orphans[a] = true
				continue
			}
			m := wills[e.Service]
			if m == nil {
				m = &replicas{wills: map[netip.Addr]will{}, owners: map[netip.Addr]*spec.Endpoint{}}
				wills[e.Service] = m
			}
			if have, ok := m.wills[a]; !ok || have < w {
				m.wills[a], m.owners[a] = w, e
			}
		}
	}
	out.Locals = slices.SortedFunc(maps.Keys(locals), netip.Addr.Compare)
	out.Claimed = slices.SortedFunc(maps.Keys(claimed), netip.Addr.Compare)
	out.Orphans = slices.SortedFunc(maps.Keys(orphans), netip.Addr.Compare)

	choose := &chooser{v: v.View, endpoints: v.endpoints, network: n.ID}
	for _, s := range only.of(services) {
		if len(s.Spec.Routes) > 0 && s.EntersBy(n.ID) {
			if out.Routed == nil {
				out.Routed = map[string][]Backend{}
			}
			has4 := slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Addr().Is4() })
			out.Routed[s.ID] = choose.backends(s, wills[s.ID], has4)
		}
		if s.Spec.EndpointMode != spec.EndpointModeVIP {
			continue
		}
		vips := s.VIPsOn(n.ID)
		for i, a := range vips {
			mark, ok := n.VIPMark(a)
			if !ok || n.IsGateway(a) || holder(services, n.ID, a) != s || slices.Contains(vips[:i], a) {
				continue
			}
			backends := choose.backends(s, wills[s.ID], a.Is4())
			out.Servers = append(out.Servers, Server{VIP: a, Mark: mark, Service: s.ID, Name: s.Spec.Name,
				Policy: policyOf(s.Spec.Balance), Backends: backends, Lost: wills[s.ID].lost(v.View, backends)})
		}
	}
	slices.SortFunc(out.Servers, func(a, b Server) int { return a.VIP.Compare(b.VIP) })
	return out
}

// holder returns the service that is balanced at an address, or nil.
func holder(services *spec.Catalog, network string, a netip.Addr) *spec.Service {
	for _, s := range services.At(network, a) {
		if s.Spec.EndpointMode == spec.EndpointModeVIP {
			return s
		}
	}
	return nil
}

// replicas are the endpoints of one service, by address.
type replicas struct {
	wills  map[netip.Addr]will
	owners map[netip.Addr]*spec.Endpoint
}

func (c *chooser) backends(s *spec.Service, r *replicas, is4 bool) []Backend {
	if r == nil {
		return nil
	}
	best := drains
	for a, w := range r.wills {
		if a.Is4() == is4 {
			best = max(best, w)
		}
	}
	var takes []taker
	var out []Backend
	for a, w := range r.wills {
		if a.Is4() != is4 {
			continue
		}
		out = append(out, Backend{Addr: a})
		if w != drains && w == best {
			takes = append(takes, taker{a, r.owners[a].Node, s.InCanary(r.owners[a].Task)})
		}
	}
	weights := c.weighVersions(s, takes)
	for i := range out {
		out[i].Weight = weights[out[i].Addr]
	}
	slices.SortFunc(out, func(a, b Backend) int { return a.Addr.Compare(b.Addr) })
	return out
}
