package state

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file keeps the floating addresses. Which node holds one is no part of the state: the nodes decide that among
// themselves, also without managers.

// ChangeAddress creates, changes, moves or removes a floating address. Exactly one of these four is set.
type ChangeAddress struct {
	Ref     string `json:"ref,omitempty" level:"11"`     // not for Create
	Version uint64 `json:"version,omitempty" level:"11"` // refuse with ErrConflict if it is another; 0: any

	Create *spec.Address `json:"create,omitempty" level:"11"`
	// Update has the new labels, constraints, interface, way to announce and time of a failover.
	Update *spec.Address `json:"update,omitempty" level:"11"`
	MoveTo string        `json:"move_to,omitempty" level:"11"` // a node
	Remove bool          `json:"remove,omitempty" level:"11"`
}

// Addresses returns all floating addresses, by ID. The list must not be changed.
func (s *State) Addresses() []spec.Address { return s.addresses }

// Address finds a floating address by ref.
func (s *State) Address(ref string) (spec.Address, error) {
	byID := map[string]*spec.Address{}
	for i, a := range s.addresses {
		if a.Name == ref {
			return a, nil
		}
		byID[a.ID] = &s.addresses[i]
	}
	if a := byID[ref]; a != nil {
		return *a, nil
	}
	a, err := byPrefix("address", ref, byID, nil)
	if err != nil {
		return spec.Address{}, err
	}
	return *a, nil
}

// AddressUsers returns the sorted names of the services that use each floating address, by its name.
func (s *State) AddressUsers() map[string][]string {
	out := map[string][]string{}
	for _, v := range s.services {
		if v.Ingress != "" && !v.removed {
			for _, name := range v.Spec.AddressNames() {
				out[name] = append(out[name], v.Spec.Name)
			}
		}
	}
	for _, names := range out {
		slices.Sort(names)
	}
	return out
}

func (s *State) changeAddress(c *ChangeAddress) Result {
	if c.Create != nil {
		return s.createAddress(c.Create.Clone())
	}
	a, err := s.Address(c.Ref)
	switch {
	case err != nil:
		return Result{Err: err}
	case c.Version != 0 && c.Version != a.Version:
		return Result{Err: failf(ErrConflict, "address %s was changed by another command in the meantime: try again", a.Name)}
	case c.Update != nil:
		return s.updateAddress(a, c.Update.Clone())
	case c.MoveTo != "":
		return s.moveAddress(a, c.MoveTo)
	case c.Remove:
		return s.removeAddress(a)
	}
	return Result{Err: failf(ErrInvalid, "address %s: no change is given", a.Name)}
}

func (s *State) createAddress(a spec.Address) Result {
	a.Announce, a.MoveTo, a.Moves = cmp.Or(a.Announce, spec.AnnounceARP), "", 0
	slices.SortFunc(a.Addrs, netip.Addr.Compare)
	if err := a.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if err := cmp.Or(s.checkID("address", a.ID), s.checkNewAddress(a), checkFailover(s.order, a)); err != nil {
		return Result{Err: err}
	}
	for _, ip := range a.Addrs {
		if owner := s.ownerOfIP(ip); owner != "" {
			return Result{Err: failf(ErrInUse, "address %s: %s is %s: choose a free address", a.Name, ip, owner)}
		}
	}
	return s.putAddress(a, "create")
}

// checkNewAddress compares an address with the other floating addresses.
func (s *State) checkNewAddress(a spec.Address) error {
	for _, o := range s.addresses {
		if o.ID == a.ID || strings.EqualFold(o.Name, a.Name) {
			return failf(ErrExists, "address %s exists already", o.Name)
		}
		for _, ip := range a.Addrs {
			if slices.Contains(o.Addrs, ip) {
				return failf(ErrInUse, "address %s: %s is the floating address %s: choose another", a.Name, ip, o.Name)
			}
		}
	}
	if len(s.addresses) >= spec.MaxAddresses {
		return failf(ErrExhausted, "address %s: the cluster has %d floating addresses, which is the limit: remove one",
			a.Name, len(s.addresses))
	}
	return nil
}

// ownerOfIP returns the node or network that has an IP address, in words, or "".
func (s *State) ownerOfIP(ip netip.Addr) string {
	for _, n := range s.order {
		if ip == n.Addr || ip == n.DataPathAddr || ip == n.ListenAddr || n.Mesh.HasAddrIn(netip.PrefixFrom(ip, ip.BitLen())) {
			return "the address of node " + n.Name
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.networks)) {
		w := s.networks[id]
		in := func(p netip.Prefix) bool { return p.Contains(ip) }
		if w.OnLAN() && slices.ContainsFunc(givenOut(w.Network), in) {
			return "in the range that network " + w.Name + " gives to tasks"
		}
		if !w.OnLAN() && slices.ContainsFunc(w.Subnets, in) {
			return "in the subnet of network " + w.Name
		}
	}
	return ""
}

func (s *State) updateAddress(a, next spec.Address) Result {
	if next.Name != "" && next.Name != a.Name || len(next.Addrs) > 0 && !slices.Equal(next.Addrs, a.Addrs) {
		return Result{Err: failf(ErrInvalid, "address %s: its name and IP addresses can't be changed: create another", a.Name)}
	}
	allowed := s.allowsNode(a)
	a.Labels, a.Constraints, a.Interface = next.Labels, next.Constraints, next.Interface
	a.Announce, a.FailoverAfter, a.CommandTimeout = cmp.Or(next.Announce, spec.AnnounceARP), next.FailoverAfter, next.CommandTimeout
	if err := a.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if err := checkFailover(s.order, a); err != nil {
		return Result{Err: err}
	}
	if allowed && !s.allowsNode(a) {
		return Result{Err: failf(ErrInvalid, "address %s: no node that is up and not drained meets %s, so nobody would "+
			"hold it: correct the constraints, or label a node first", a.Name, strings.Join(a.Constraints, " and "))}
	}
	return s.putAddress(a, "update")
}

func checkFailover(nodes []*node, a spec.Address) error {
	switch {
	case a.CommandTimeout != 0:
		return allNodesKnow(nodes, levels.V1_0, "the time for the command")
	case a.FailoverAfter != 0:
		return allNodesKnow(nodes, levels.V0_4, "the time of a failover")
	}
	return nil
}

// allowsNode reports whether a node that is up may hold an address.
func (s *State) allowsNode(a spec.Address) bool {
	return slices.ContainsFunc(s.order, func(n *node) bool { return n.Status != spec.NodeDown && a.Bars(n.Node) == "" })
}

func (s *State) moveAddress(a spec.Address, to string) Result {
	n, err := s.node(to)
	if err != nil {
		return Result{Err: err}
	}
	if a.Announce == spec.AnnounceRoute {
		return Result{Err: failf(ErrInvalid, "address %s is announced by routes, so every healthy node has it: "+
			"drain a node, or add a constraint, to take it off that node", a.Name)}
	}
	why := a.Bars(n.Node)
	if n.Status == spec.NodeDown {
		why = "it is down"
	}
	if why != "" {
		return Result{Err: failf(ErrInvalid, "address %s can't move to node %s: %s", a.Name, n.Name, why)}
	}
	a.MoveTo = n.ID
	a.Moves++
	return s.putAddress(a, "move", "node", n.Name)
}

func (s *State) removeAddress(a spec.Address) Result {
	if users := s.AddressUsers()[a.Name]; len(users) > 0 {
		who := "service " + users[0]
		if len(users) > 1 {
			who += fmt.Sprintf(" and %d more", len(users)-1)
		}
		return Result{Err: failf(ErrInUse, "address %s is in use by %s: remove the ports, routes and egress that name it first",
			a.Name, who)}
	}
	s.addresses = slices.DeleteFunc(slices.Clone(s.addresses), func(o spec.Address) bool { return o.ID == a.ID })
	if len(s.addresses) == 0 {
		s.addresses = nil
	}
	s.changed = s.index
	s.event("address", "remove", a.ID, a.Name)
	return Result{Address: &a}
}

// putAddress stores an address in a new list, because assignments share the old one.
func (s *State) putAddress(a spec.Address, action string, attrs ...string) Result {
	a.Version, s.changed = s.index, s.index
	s.addresses = Merge(s.addresses, []spec.Address{a}, nil, func(a spec.Address) string { return a.ID })
	s.event("address", action, a.ID, a.Name, attrs...)
	return Result{Address: &a}
}

// restoreAddresses takes the addresses of a snapshot.
func (s *State) restoreAddresses(in []spec.Address) error {
	for i, a := range in {
		if err := cmp.Or(a.Validate(), s.checkNewAddress(a)); err != nil {
			return err
		}
		if i > 0 && in[i-1].ID > a.ID {
			return fmt.Errorf("address %s is out of order", a.Name)
		}
		s.addresses = in[: i+1 : i+1]
	}
	return nil
}

// addressNamed returns the floating address of a name, or nil.
func (s *State) addressNamed(name string) *spec.Address {
	if i := slices.IndexFunc(s.addresses, func(a spec.Address) bool { return a.Name == name }); i >= 0 {
		return &s.addresses[i]
	}
	return nil
}

// checkAddressesOf checks the floating addresses of a service that had the spec old.
func (s *State) checkAddressesOf(old, sp spec.ServiceSpec) error {
	for _, name := range sp.AddressNames() {
		if s.addressNamed(name) == nil {
			return failf(ErrInvalid, "service %s: there is no floating address %s: give an IP address, or create it with %s",
				sp.Name, name, advice.CreateAddress.For(name))
		}
	}
	if !slices.ContainsFunc(sp.Ports, func(p spec.Port) bool { return p.Floating != "" && !slices.Contains(old.Ports, p) }) {
		return nil
	}
	for _, n := range s.order {
		if n.Level < levels.V0_3 && !n.expelled {
			return failf(ErrLevel, "service %s: node %s would publish a port of a floating address at all of its "+
				"addresses, because its shoal has feature level %d: upgrade or remove that node", sp.Name, n.Name, n.Level)
		}
	}
	return nil
}

// egressNetwork returns the ID of the network that takes the outgoing connections of a service to its floating address.
// That is the network of the tasks' default route.
func (s *State) egressNetwork(sp spec.ServiceSpec) (string, error) {
	if sp.Attaches() {
		return "", failf(ErrInvalid, "service %s: --egress doesn't apply to attached containers, "+
			"because their runtime routes their outgoing traffic: leave out --egress", sp.Name)
	}
	for _, a := range sp.Networks {
		switch n := s.networks[a.Network]; {
		case !n.Wired() || n.Internal || n.OnLAN():
		case n.Driver == spec.DriverOverlay:
			return n.ID, nil
		default:
			return "", failf(ErrInvalid, "service %s: --egress needs an overlay network before the bridge network %s",
				sp.Name, n.Name)
		}
	}
	return "", failf(ErrInvalid, "service %s: --egress needs an overlay network that is not internal: add one with "+
		"--network", sp.Name)
}

// clash reports whether two ports can't both be published. One may name a floating address, and the other its IP.
func (s *State) clash(p, q spec.Port) bool {
	if p.Floating == "" {
		p, q = q, p
	}
	if p.Floating != "" && q.Addr.IsValid() {
		if a := s.addressNamed(p.Floating); a != nil && slices.Contains(a.Addrs, q.Addr) {
			p.Floating, p.Addr = "", q.Addr
		}
	}
	return p.Clashes(q)
}
