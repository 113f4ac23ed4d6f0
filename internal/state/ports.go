package state

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// ports returns the ports of sp with numbers, and the network they lead to.
// Numbers that old got for the same port stay.
func (s *State) ports(old spec.Service, sp spec.ServiceSpec) (out []spec.Port, ingress string, err error) {
	if err := s.checkAddressesOf(old.Spec, sp); err != nil {
		return nil, "", err
	}
	if ingress, err = s.routeNetwork(old.ID, sp); err == nil && sp.Egress != "" {
		ingress, err = s.egressNetwork(sp)
	}
	if err != nil || len(sp.Ports) == 0 {
		return nil, ingress, err
	}
	mesh := slices.ContainsFunc(sp.Ports, func(p spec.Port) bool { return p.Mode != spec.PortHost })
	entrances := s.entrances(sp.Networks)
	wayOut := len(entrances) > 0
	for _, n := range entrances {
		if mesh && ingress == "" && n.Driver == spec.DriverOverlay {
			ingress = n.ID
		}
	}
	switch {
	case !wayOut && len(lansAmong(s.networks, sp.Networks)) > 0:
		return nil, "", failf(ErrInvalid, "service %s: ports can't be published on the LAN, where each replica has its own "+
			"address: leave them out, or add an overlay network", sp.Name)
	case !wayOut:
		return nil, "", s.errNoEntrance("service "+sp.Name, sp.Networks)
	case mesh && ingress == "":
		return nil, "", failf(ErrInvalid, "service %s: ports of mode ingress and local need an overlay network that is not internal: add one with --network, or publish with mode=host", sp.Name)
	}
	if len(old.Ports) == 0 || !reflect.DeepEqual(old.Spec.Networks, sp.Networks) {
		if err := s.checkEntrance("service "+sp.Name, entrances[0]); err != nil {
			return nil, "", err
		}
	}
	out = slices.Clone(sp.Ports)
	// First those that were asked for, so that no dynamic one takes them.
	for i, p := range out {
		if p.Published != 0 {
			if owner := s.portOwner(p, old.ID, out[:i]); owner != nil {
				return nil, "", failf(ErrInUse, "service %s: port %d/%s is %w: choose another%s", sp.Name, p.Published, p.Protocol, owner, s.orRoute(p, old.ID))
			}
		}
	}
	for i, p := range out {
		if p.Published != 0 {
			continue
		}
		if kept := s.keptPort(old, p, out); kept != 0 {
			out[i].Published = kept
			continue
		}
		for n := uint16(spec.MinDynamicPort); n <= spec.MaxDynamicPort; n++ {
			p.Published = n
			if s.portOwner(p, old.ID, nil) == nil && !slices.ContainsFunc(out, p.Clashes) {
				break
			}
			p.Published = 0
		}
		if p.Published == 0 {
			return nil, "", failf(ErrExhausted, "service %s: out of ports from %d to %d: choose a published port yourself", sp.Name, spec.MinDynamicPort, spec.MaxDynamicPort)
		}
		out[i] = p
	}
	return out, ingress, nil
}

// keptPort is the number that old's dynamic port like p has; 0: none.
func (s *State) keptPort(old spec.Service, p spec.Port, taken []spec.Port) uint16 {
	for i, q := range old.Spec.Ports {
		if i < len(old.Ports) && q == p {
			q.Published = old.Ports[i].Published
			if !slices.ContainsFunc(taken, q.Clashes) {
				return q.Published
			}
		}
	}
	return 0
}

// portOwner tells who has a port that p can't be beside, but for the service
// self: "published by NAME", "Shoal's own: …". Two ports of mode host clash only
// where their tasks meet, which the scheduler sees to.
func (s *State) portOwner(p spec.Port, self string, own []spec.Port) error {
	if slices.ContainsFunc(own, func(q spec.Port) bool { return s.clash(p, q) }) {
		return publishedBy(p, "itself")
	}
	if owner := s.routing.owner(p, floatingOf(s.addresses, p), self, s.services); owner != "" {
		return reservedAs(p, owner)
	}
	return s.publisher(p, self)
}

// publisher is portOwner without the routes and the service's own ports.
func (s *State) publisher(p spec.Port, self string) error {
	// A node that comes later with such a port is no reason to refuse every
	// change of a service that has it: that node says that the port is held.
	if v := s.services[self]; v == nil || !slices.ContainsFunc(v.Ports, p.Clashes) {
		if what := s.shoalPort(p); what != "" {
			return reservedAs(p, "Shoal's own: "+what)
		}
	}
	for _, name := range s.publishers[p.Published] {
		v := s.services[s.svcNames[name]]
		for _, q := range v.Ports {
			if v.ID != self && s.clash(p, q) && (p.Mode != spec.PortHost || q.Mode != spec.PortHost) {
				return publishedBy(p, "service "+name)
			}
		}
	}
	if p.Mode == spec.PortHost {
		return nil
	}
	var holders []*task
	for _, t := range s.standalone {
		if t.holds() && slices.ContainsFunc(t.Ports, p.Clashes) {
			holders = append(holders, t)
		}
	}
	if len(holders) == 0 {
		return nil
	}
	slices.SortFunc(holders, func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
	return publishedBy(p, holders[0].described(s.nodes))
}

func publishedBy(p spec.Port, owner string) error {
	return cause.Wrap(cause.AtPort(cause.PortPublished, p.Published, p.Protocol), errors.New("published by "+owner))
}

func reservedAs(p spec.Port, what string) error {
	return cause.Wrap(cause.AtPort(cause.PortReserved, p.Published, p.Protocol), errors.New(what))
}

// shoalPort tells what Shoal itself needs a port for, on whatever node.
func (s *State) shoalPort(p spec.Port) string {
	if c := s.cluster; c != nil && p.Protocol == spec.UDP && int(p.Published) == c.DataPathPort {
		return "VXLAN (--data-path-port)"
	}
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		n := s.nodes[id]
		own := spec.Port{Published: p.Published, Protocol: p.Protocol, Addr: n.Addr} // both listen at this address only
		switch {
		case s.cluster.Mesh && int(p.Published) == n.ControlPort && p.Protocol != spec.SCTP: // at all addresses
			return "the mesh of node " + n.Name + " (--control-port)"
		case !p.Clashes(own):
		case int(p.Published) == n.GossipPort && p.Protocol != spec.SCTP:
			return "gossip of node " + n.Name + " (--gossip-port)"
		case int(p.Published) == n.ControlPort && p.Protocol == spec.TCP:
			return "the control port of node " + n.Name + " (--control-port)"
		}
	}
	return ""
}

// checkTaskPorts checks the ports of a standalone task, but not whether they are free.
func (s *State) checkTaskPorts(name string, ports []spec.Port, nets []spec.NetworkAttachment) error {
	if len(ports) == 0 {
		return nil
	}
	if err := spec.ValidatePorts(ports); err != nil {
		return failf(ErrInvalid, "task %s: %w", name, err)
	}
	if level, what := spec.PortsNeedLevel(ports); level > s.rules {
		return failf(ErrLevel, "task %s: %s needs all managers at feature level %d", name, what, level)
	}
	entrances := s.entrances(nets)
	if len(entrances) == 0 {
		if len(lansAmong(s.networks, nets)) > 0 {
			return failf(ErrInvalid, "task %s: ports can't be published on the LAN, where it has its own address: "+
				"leave them out, or add another network", name)
		}
		return s.errNoEntrance("task "+name, nets)
	}
	if err := s.checkEntrance("task "+name, entrances[0]); err != nil {
		return err
	}
	for _, p := range ports {
		if p.Mode != spec.PortHost {
			return failf(ErrInvalid, "task %s: port %d: mode %s is for services: a task publishes on its own node (mode host)",
				name, p.Published, p.Mode)
		}
	}
	return nil
}

// taskPorts returns the ports of a standalone task on n with numbers.
func (s *State) taskPorts(name string, n *node, ports []spec.Port, nets []spec.NetworkAttachment) ([]spec.Port, error) {
	if err := s.checkTaskPorts(name, ports, nets); err != nil || len(ports) == 0 {
		return nil, err
	}
	out := slices.Clone(ports)
	free := func(p spec.Port) error {
		if owner := s.portOwner(p, "", nil); owner != nil {
			return owner
		}
		if owner := n.portHolder(s, p, nil); owner != "" {
			return publishedBy(p, owner)
		}
		return nil
	}
	for i, p := range out {
		if p.Published != 0 {
			if owner := free(p); owner != nil {
				return nil, failf(ErrInUse, "task %s: port %d/%s of node %s is %w: choose another", name, p.Published, p.Protocol, n.Name, owner)
			}
			continue
		}
		first, last := int(cmp.Or(p.RangeStart, spec.MinDynamicPort)), int(cmp.Or(p.RangeEnd, spec.MaxDynamicPort))
		p.RangeStart, p.RangeEnd = 0, 0
		for k := first; k <= last; k++ {
			p.Published = uint16(k)
			if free(p) == nil && !slices.ContainsFunc(out, p.Clashes) {
				break
			}
			p.Published = 0
		}
		if p.Published == 0 {
			return nil, failf(ErrExhausted, "task %s: out of ports from %d to %d on node %s: choose a published port yourself", name, first, last, n.Name)
		}
		out[i] = p
	}
	return out, nil
}

// portHolder names the task on n, other than except, that publishes a port there
// (mode host) that p can't be beside.
func (n *node) portHolder(s *State, p spec.Port, except *task) string {
	var found *task
	for _, t := range n.tasks {
		if t == except || !t.holds() || t.Status.State.Ended() || (found != nil && found.seq < t.seq) {
			continue
		}
		if slices.ContainsFunc(s.hostPorts(t), p.Clashes) {
			found = t
		}
	}
	if found == nil {
		return ""
	}
	return "task " + found.Name
}

// hostPorts are the ports that a task publishes on its own node: its own, and
// those of mode host of its service.
func (s *State) hostPorts(t *task) []spec.Port {
	v := s.services[t.Service]
	if v == nil {
		return t.Ports
	}
	return HostPorts(v.Service)
}

// HostPorts are the ports of a service that its tasks publish on their own
// nodes.
func HostPorts(v spec.Service) []spec.Port {
	var out []spec.Port
	for _, p := range v.Ports {
		if p.Mode == spec.PortHost {
			out = append(out, p)
		}
	}
	return out
}

// setPorts gives a service its ports, and notes what every node must hear of.
func (s *State) setPorts(v *service, ports []spec.Port, ingress string) {
	if len(v.Ports) > 0 || len(ports) > 0 || ingress != v.Ingress {
		s.changed = s.index
	}
	for _, id := range v.Ingresses() {
		s.countPublished(id, -1)
	}
	s.indexPorts(v.Spec.Name, v.Ports, ports)
	v.Ports, v.Ingress, v.MoreIngress = ports, ingress, nil
	if s.rules >= levels.V0_4 && slices.ContainsFunc(ports, func(p spec.Port) bool { return p.Mode != spec.PortHost }) {
		v.MoreIngress = otherVersion(s.networks, v.Spec, s.networks[ingress])
	}
	for _, id := range v.Ingresses() {
		s.countPublished(id, 1)
	}
}

// otherVersion returns the network for the clients of an IP version that a service's first network lacks, if there is
// one. The tasks' default route of that version is on it.
func otherVersion(networks map[string]*network, sp spec.ServiceSpec, first *network) []string {
	lacked := func(p netip.Prefix) bool {
		return !slices.ContainsFunc(first.Subnets, func(q netip.Prefix) bool { return p.Addr().Is4() == q.Addr().Is4() })
	}
	for _, a := range sp.Networks {
		if n := networks[a.Network]; !n.Internal && n.Driver == spec.DriverOverlay && slices.ContainsFunc(n.Subnets, lacked) {
			return []string{n.ID}
		}
	}
	return nil
}

// checkPorts is for a restored service.
func checkPorts(v spec.Service) error {
	if len(v.Ports) != len(v.Spec.Ports) {
		return fmt.Errorf("service %s has %d published ports assigned, but its spec has %d", v.Spec.Name, len(v.Ports), len(v.Spec.Ports))
	}
	return nil
}
