package proxy

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/dataplane"
	"github.com/shoalnet/shoal/internal/proxy/slots"
	"github.com/shoalnet/shoal/internal/proxy/wire"
	"github.com/shoalnet/shoal/internal/routing"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// desired is what the cluster asks of this node's proxy. It never changes once it is made.
type desired struct {
	runs       bool // the cluster has routes, and the node is one of the proxy's
	settings   wire.Settings
	services   map[string]*service // by ID
	namespaces []string            // of all the node's networks
	tasks      map[string]bool     // of the services
	secure     bool                // a route needs a certificate
}

// service is a service with routes. Its replicas have their own addresses, not yet those of their slots.
type service struct {
	wire.Service
	*routes
	version uint64
	place   slots.Place
	out     netip.Addr // has the slots; invalid: the node doesn't have the service's network
}

// routes are the routes of one version of a service.
type routes struct {
	of     []spec.Route
	byName map[string]*wire.Route
	ports  []uint16
	secure bool
}

// taskSources are the addresses that the node's own tasks reach it from.
var taskSources = append(slices.Clone(spec.EgressPrefixes), spec.EgressPrefix6)

// desire returns what a Routing asks for. It returns was if neither has a route, and shares unchanged routes with it.
func desire(r dataplane.Routing, was *desired) *desired {
	v := r.View
	d := &desired{settings: wire.Settings{AccessLog: r.Assigned.Proxy.AccessLog, Node: v.Underlay.Addr,
		Tasks: taskSources}}
	var before map[string]*service
	if was != nil {
		before = was.services
	}
	for _, s := range r.Assigned.AllServices().With(spec.Exposed) {
		if len(s.Spec.Routes) > 0 {
			d.add(v, s, before[s.ID])
		}
	}
	if was != nil && len(before)+len(d.services) == 0 {
		return was
	}
	if self := r.Assigned.Node(v.Self); self != nil {
		node := *self
		node.Level = max(node.Level, spec.LevelRoutes) // the managers may not have heard of an upgrade yet
		d.runs = len(d.services) > 0 && r.Assigned.Proxy.RunsOn(node)
	}
	for _, n := range v.Networks {
		d.namespaces = append(d.namespaces, spec.OverlayNetns(v.Instance, n))
	}
	d.addReplicas(v, r.VIPs)
	return d
}

// add adds a service without its replicas.
func (d *desired) add(v *spec.View, s *spec.Service, was *service) {
	to := &service{version: s.Version, Service: wire.Service{Name: s.Spec.Name, Mode: s.Spec.Balance.Mode,
		Affinity: s.Spec.Balance.Affinity, Restricted: len(s.Spec.AllowFrom) > 0}}
	if was != nil && slices.Equal(was.of, s.Spec.Routes) {
		to.routes = was.routes
	} else {
		to.routes = routesOf(s)
	}
	if s.Canary != nil {
		to.Canary = s.Canary.Percent
	}
	if n, ok := v.Network(s.Ingress); ok {
		to.place = slots.Place{Netns: spec.OverlayNetns(v.Instance, n), V6: !slices.ContainsFunc(n.Subnets, is4)}
		if _, to.out = n.Egress(); to.place.V6 {
			_, to.out = n.Egress6()
		}
		to.Restricted = to.Restricted || n.Policy == spec.PolicyDeny
	}
	// Rules for services and networks are about tasks, which don't come by the proxy.
	for _, a := range spec.ParseAllows(s.Spec.AllowFrom) {
		if a.Prefix.IsValid() && (a.Protocol == "" || a.Protocol == spec.TCP) {
			to.Clients = append(to.Clients, wire.Clients{Prefix: a.Prefix, Port: a.Port})
		}
	}
	if d.services == nil {
		d.services, d.tasks = map[string]*service{}, map[string]bool{}
	}
	d.services[s.ID], d.secure = to, d.secure || to.secure
}

func is4(p netip.Prefix) bool { return p.Addr().Is4() }

func routesOf(s *spec.Service) *routes {
	out := &routes{of: s.Spec.Routes, byName: make(map[string]*wire.Route, len(s.Spec.Routes))}
	for _, r := range s.Spec.Routes {
		out.byName[r.Name()] = &wire.Route{Host: r.Host, Path: r.Path, HTTP: r.HTTP, Service: s.ID, Port: r.Port}
		out.secure = out.secure || !r.HTTP
	}
	out.ports = routing.Ports(s.Spec.Routes)
	return out
}

// addReplicas lists the services' endpoints. Those that are not ready count as draining, so that the proxy keeps
// their requests.
func (d *desired) addReplicas(v *spec.View, vips vip.State) {
	for _, r := range []*spec.Roster{v.AllEndpoints(), spec.NewRoster(v.Away)} {
		var replicas []*spec.Endpoint
		for id := range d.services {
			replicas = append(replicas, r.Of(id)...)
		}
		for _, e := range replicas {
			to := d.services[e.Service]
			if to == nil || !to.out.IsValid() || d.tasks[e.Task] {
				continue
			}
			s, _ := v.Service(e.Service)
			at := slices.IndexFunc(e.Addrs, func(a netip.Addr) bool { return a.Is6() == to.place.V6 })
			if e.Network != s.Ingress || at < 0 {
				continue
			}
			network, _ := vips.Network(e.Network)
			backends := network.Routed[e.Service]
			j, ready := slices.BinarySearchFunc(backends, e.Addrs[at], func(b vip.Backend, a netip.Addr) int {
				return b.Addr.Compare(a)
			})
			r := wire.Replica{Task: e.Task, Draining: !ready || e.State != spec.EndpointActive, Canary: s.InCanary(e.Task)}
			if ready {
				r.Addrs = map[uint16]netip.AddrPort{}
				for _, port := range to.ports {
					r.Addrs[port] = netip.AddrPortFrom(e.Addrs[at], port)
				}
			}
			if !r.Draining {
				r.Weight = backends[j].Weight
			}
			to.Replicas, d.tasks[e.Task] = append(to.Replicas, r), true
		}
	}
}
