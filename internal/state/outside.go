package state

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// A service with backends has a server for each of their addresses, and each server has a stand-in address on the
// service's networks. A change of the spec adds the servers that it names by address, and marks those that it drops as
// leaving. The leader adds the addresses of host names, and removes the servers that have drained.

// maxLeaving bounds the servers of a service that drain. A host name may have other addresses in each answer.
const maxLeaving = 64

// ObserveBackends stores what the leader has found out about a service's backends.
type ObserveBackends struct {
	Service string `json:"service,omitempty" level:"19"` // ID
	Version uint64 `json:"version,omitempty" level:"19"` // of the service that it was decided on
	// Outside replaces the service's. Its stand-ins and versions are ignored.
	Outside spec.Outside `json:"outside,omitzero" level:"19"`
}

// outside keeps spec.Service.Outside.
type outside struct {
	env      outsideEnv
	networks map[string]*network
	services map[string]*service // those that have servers, by ID
}

// outsideEnv is what outside needs of the rest of the state.
type outsideEnv interface {
	NodesWhere(func(*spec.Node) bool) []spec.Node
	portOwner(p spec.Port, self string, own []spec.Port) error
	release(network string, addrs []netip.Addr, holder string)
	retake(network string, addrs []netip.Addr, holder string) error
	renew(*service)
	touch([]spec.NetworkAttachment)
	recountAll(ids []string)
}

// Backed returns the services that have backends, or servers that still drain, by ID.
func (s *State) Backed() (out []spec.Service) {
	for _, id := range slices.Sorted(maps.Keys(s.outside.services)) {
		out = append(out, s.outside.services[id].Service)
	}
	return out
}

func (v *service) backendHolder() string { return "a backend of service " + v.Spec.Name }

// hadSpecAt reports whether the service has its spec since a version, or before.
func (v *service) hadSpecAt(version uint64) bool {
	o := v.Outside
	return version == v.Version || o != nil && o.SameTo == v.Version && o.SameFrom <= version && version < o.SameTo
}

// keepsReplicas reports whether the service's tasks stay as they are, until its backends have taken over.
func (v *service) keepsReplicas() bool { return v.Outside != nil && v.Outside.KeepsReplicas }

// leadsOut reports whether a network's tasks can reach servers outside, through their node.
func (n *network) leadsOut() bool {
	return !n.Internal && (n.Driver == spec.DriverOverlay || n.Driver == spec.DriverBridge)
}

func (n *network) hasVersionOf(a netip.Addr) bool {
	return slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Addr().Is4() == a.Is4() })
}

// check says why a service can't have the backends of its next spec.
func (o outside) check(v *service, next spec.ServiceSpec) error {
	if v.Canary.Active() {
		return fmt.Errorf("it has a canary: end that with %s or %s first",
			advice.PromoteCanary.For(next.Name), advice.EndCanary.For(next.Name))
	}
	for _, a := range next.Networks {
		if n := o.networks[a.Network]; !n.leadsOut() {
			return fmt.Errorf("backends need overlay or bridge networks that aren't internal, and %s is none: use another network", n.Name)
		} else if len(next.BackendConstraints) > 0 && !n.spans() {
			return fmt.Errorf("network %s is a bridge of one node, so no other can serve it: leave out --backend-constraint", n.Name)
		}
	}
	for _, b := range next.ParsedBackends() {
		if b.Host != "" {
			continue
		}
		if !slices.ContainsFunc(next.Networks, func(a spec.NetworkAttachment) bool { return o.networks[a.Network].hasVersionOf(b.Addr) }) {
			return fmt.Errorf("backend %s: no network of the service has that IP version: use another address or network", b)
		}
		for _, n := range o.env.NodesWhere(func(n *spec.Node) bool { return n.HasAddr(b.Addr) }) {
			for _, number := range b.Ports() {
				port := spec.Port{Published: number, Protocol: spec.TCP, Mode: spec.PortIngress}
				if n.HasAgentAt(netip.AddrPortFrom(b.Addr, number)) {
					return fmt.Errorf("backend %s is the agent of node %s, which tasks must not reach: use another server", b, n.Name)
				}
				if owner := o.env.portOwner(port, v.ID, next.Ports); owner != nil {
					return fmt.Errorf("backend %s is a port of node %s that is %w: use a server outside of the cluster", b, n.Name, owner)
				}
			}
		}
	}
	return nil
}

// prepare checks a service's next spec, and returns its Outside for set. u gives the new stand-ins back.
func (o outside) prepare(v *service, next spec.ServiceSpec, u *undo) (*spec.Outside, error) {
	if v.Outside == nil && !next.HasBackends() {
		return nil, nil
	}
	if next.HasBackends() {
		if err := o.check(v, next); err != nil {
			return nil, failf(ErrInvalid, "service %s: %w", next.Name, err)
		}
	}
	if level := next.BackendsLevel(); v.Outside == nil || level > v.Spec.BackendsLevel() {
		var behind []string
		for _, n := range o.env.NodesWhere(func(n *spec.Node) bool { return n.Level < level }) {
			behind = append(behind, n.Name)
		}
		if len(behind) > 0 {
			return nil, failf(ErrLevel, "service %s: backends need feature level %d on all nodes: upgrade Shoal on %s",
				next.Name, level, spec.Few(behind))
		}
	}
	out := respecOutside(v, next)
	if len(v.Spec.BackendConstraints) == 0 && len(next.BackendConstraints) > 0 {
		o.handOver(out, next.BackendConstraints)
	}
	for i := range out.Servers {
		if err := o.standIn(v, next, &out.Servers[i], u); err != nil {
			return nil, fmt.Errorf("service %s: backend %s: %w", next.Name, out.Servers[i], err)
		}
	}
	return out, nil
}

// handOver names the first nodes for a service that gets constraints, so that their connections continue.
func (o outside) handOver(out *spec.Outside, constraints []string) {
	for _, n := range o.env.NodesWhere(func(n *spec.Node) bool { return n.Status == spec.NodeReady && spec.Meets(n, constraints) }) {
		if len(out.Nodes) < spec.MaxBackendNodes {
			out.Nodes = append(out.Nodes, n.ID)
		}
	}
	for i := range out.Servers {
		if s := &out.Servers[i]; s.Health == spec.BackendUp {
			s.Via = slices.Clone(out.Nodes)
		}
	}
}

// respecOutside returns the servers that a service has with its next spec. New ones have no stand-ins yet.
func respecOutside(v *service, next spec.ServiceSpec) *spec.Outside {
	out := cmp.Or(v.Outside.Clone(), &spec.Outside{})
	backends := next.ParsedBackends()
	replaces := next.Replicas > 0 || slices.ContainsFunc(backends, func(b spec.Backend) bool { return !v.Spec.NamesBackend(b.String()) })
	for i := range out.Servers {
		switch s := &out.Servers[i]; {
		case next.NamesBackend(s.Backend):
			if !v.Spec.NamesBackend(s.Backend) {
				s.Leaving = "" // it is back before it has drained
			}
		case s.Leaving == "" && replaces:
			s.Leaving = spec.BackendReplaced
		case s.Leaving == "" || next.Replicas == 0 && len(backends) == 0:
			s.Leaving = spec.BackendDraining
		}
	}
	for _, b := range backends {
		if b.Host == "" && !slices.ContainsFunc(out.Servers, func(s spec.OutsideServer) bool { return s.Backend == b.String() }) {
			out.Servers = append(out.Servers, spec.OutsideServer{Backend: b.String(), Addr: b.Addr, Port: b.Port})
		}
	}
	if len(next.BackendConstraints) == 0 && next.HasBackends() {
		out.Nodes = nil
	}
	out.Servers = fewLeaving(out.Servers)
	out.Failed = slices.DeleteFunc(out.Failed, func(f spec.FailedLookup) bool { return !next.NamesBackend(f.Backend) })
	out.KeepsReplicas = next.HasBackends() && (out.KeepsReplicas || !v.Spec.HasBackends()) && v.active() > 0
	return out
}

// fewLeaving returns servers without those beyond maxLeaving.
func fewLeaving(servers []spec.OutsideServer) []spec.OutsideServer {
	leaving := 0
	return slices.DeleteFunc(slices.Clone(servers), func(s spec.OutsideServer) bool {
		if s.Leaving != "" {
			leaving++
		}
		return s.Leaving != "" && leaving > maxLeaving
	})
}

// standIn gives a server its addresses on the networks of a spec. It keeps those that the service has for it.
func (o outside) standIn(v *service, sp spec.ServiceSpec, s *spec.OutsideServer, u *undo) error {
	var had []spec.StandIn
	for _, was := range v.Outside.AllServers() {
		if was.Backend == s.Backend && was.Addr == s.Addr {
			had = was.StandIns
		}
	}
	s.StandIns = nil
	for _, a := range sp.Networks {
		n := o.networks[a.Network]
		if i := slices.IndexFunc(had, func(on spec.StandIn) bool { return on.Network == n.ID }); i >= 0 {
			s.StandIns = append(s.StandIns, had[i])
		} else if n.leadsOut() && n.hasVersionOf(s.Addr) {
			addr, err := n.nextRested(s.Addr.Is4(), v.backendHolder(), u)
			if err != nil {
				return err
			}
			s.StandIns = append(s.StandIns, spec.StandIn{Network: n.ID, Addr: addr})
		}
	}
	return nil
}

// set gives a service, which has its new spec, an Outside or nil. It frees the stand-ins that this lacks.
func (o outside) set(v *service, next *spec.Outside) {
	if next != nil {
		next.Servers = slices.DeleteFunc(next.Servers, func(s spec.OutsideServer) bool { return len(s.StandIns) == 0 })
		slices.SortFunc(next.Servers, func(a, b spec.OutsideServer) int {
			return cmp.Or(cmp.Compare(a.Backend, b.Backend), a.Addr.Compare(b.Addr))
		})
		if len(next.Servers) == 0 && !v.Spec.HasBackends() {
			next = nil
		}
	}
	for _, was := range v.Outside.AllServers() {
		for _, on := range was.StandIns {
			if !slices.ContainsFunc(next.AllServers(), func(s spec.OutsideServer) bool { return slices.Contains(s.StandIns, on) }) {
				o.env.release(on.Network, []netip.Addr{on.Addr}, v.backendHolder())
				o.networks[on.Network].rest([]netip.Addr{on.Addr}, 1) // as the first task's: any node that is down may know it
			}
		}
	}
	o.env.recountAll(slices.Concat(v.Outside.AllNodes(), next.AllNodes()))
	if v.Outside, o.services[v.ID] = next, v; next == nil {
		delete(o.services, v.ID)
	}
}

// observe carries out the leader's command. A server for which a network has no address is left out, with the reason.
func (o outside) observe(c *ObserveBackends) Result {
	v := o.services[c.Service]
	if v == nil || v.Version != c.Version {
		return Result{Err: failf(ErrConflict, "service %s was changed in the meantime", c.Service)}
	}
	next := &spec.Outside{Failed: slices.Clone(c.Outside.Failed), KeepsReplicas: v.keepsReplicas() && c.Outside.KeepsReplicas,
		Nodes: slices.Clone(c.Outside.Nodes)}
	for _, s := range fewLeaving(c.Outside.Servers) {
		twice := slices.ContainsFunc(next.Servers, func(x spec.OutsideServer) bool { return x.Backend == s.Backend && x.Addr == s.Addr })
		if twice || spec.CheckBackendAddr(s.Addr) != nil {
			continue
		}
		var u undo
		if err := o.standIn(v, v.Spec, &s, &u); err == nil {
			next.Servers = append(next.Servers, s)
		} else if u.run(); !slices.ContainsFunc(next.Failed, func(f spec.FailedLookup) bool { return f.Backend == s.Backend }) {
			next.Failed = append(next.Failed, spec.FailedLookup{Backend: s.Backend, Message: err.Error()})
		}
	}
	if next.SameFrom = v.Version; v.Outside.SameTo == v.Version {
		next.SameFrom = v.Outside.SameFrom
	}
	o.env.renew(v)
	next.SameTo = v.Version
	o.set(v, next)
	o.env.touch(v.Spec.Networks)
	return Result{}
}

// networksOf adds the networks to a set on which a node serves others with a service's backends.
func (o outside) networksOf(node string, to map[string]bool) {
	for _, v := range o.services {
		if slices.Contains(v.Outside.Nodes, node) {
			for _, a := range v.Spec.Networks {
				to[a.Network] = true
			}
		}
	}
}

// restore takes the stand-ins of a service from a snapshot.
func (o outside) restore(v *service) error {
	if v.Outside == nil {
		return nil
	}
	o.services[v.ID] = v
	for _, s := range v.Outside.Servers {
		for _, on := range s.StandIns {
			if err := o.env.retake(on.Network, []netip.Addr{on.Addr}, v.backendHolder()); err != nil {
				return err
			}
		}
	}
	return nil
}
