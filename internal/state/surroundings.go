package state

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// surroundings has the addresses and subnets of the nodes' machines. Pools leave these subnets out, and networks give
// these addresses to nobody. An overlay does so only if it has no others, because its tasks aren't on the nodes' links.
type surroundings struct {
	env     surroundingsEnv
	of      map[*node][]netip.Prefix
	addrs   map[netip.Addr]int   // how many nodes have each
	subnets map[netip.Prefix]int // the same
}

// surroundingsEnv is what surroundings needs of the rest of the state.
type surroundingsEnv interface {
	// around returns the level of the rules, whether the cluster has the mesh, and its floating addresses.
	around() (rules int, mesh bool, floating []spec.Address)
}

func (s *State) around() (int, bool, []spec.Address) { return s.rules, s.mesh().on, s.addresses }

func newSurroundings(env surroundingsEnv) *surroundings {
	return &surroundings{env, map[*node][]netip.Prefix{}, map[netip.Addr]int{}, map[netip.Prefix]int{}}
}

// note takes a node's present addresses.
func (x *surroundings) note(n *node) {
	x.forget(n)
	all := slices.Clone(n.addrs)
	told := []netip.Addr{n.Addr, n.ListenAddr, n.DataPathAddr}
	for i := 0; n.Mesh != nil && i < len(n.Mesh.Endpoints); i++ {
		told = append(told, n.Mesh.Endpoints[i].Addr())
	}
	for _, a := range told {
		if a.IsValid() && !spec.InMesh(a) {
			all = append(all, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	x.of[n] = all
	x.count(all, 1)
}

func (x *surroundings) forget(n *node) {
	x.count(x.of[n], -1)
	delete(x.of, n)
}

func (x *surroundings) count(all []netip.Prefix, by int) {
	for _, p := range all {
		if x.addrs[p.Addr()] += by; x.addrs[p.Addr()] == 0 {
			delete(x.addrs, p.Addr())
		}
		if p.IsSingleIP() {
			continue
		}
		if x.subnets[p.Masked()] += by; x.subnets[p.Masked()] == 0 {
			delete(x.subnets, p.Masked())
		}
	}
}

// nodes returns the sorted names of the nodes with an address that matches.
func (x *surroundings) nodes(match func(netip.Prefix) bool) (names []string) {
	for n, all := range x.of {
		if slices.ContainsFunc(all, match) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// owner names the node or floating address that has an address, or returns "".
func (x *surroundings) owner(a netip.Addr) string {
	rules, _, floating := x.env.around()
	if rules < levels.V1_0 {
		return ""
	}
	if x.addrs[a] > 0 {
		return "node " + x.nodes(func(p netip.Prefix) bool { return p.Addr() == a })[0]
	}
	if i := slices.IndexFunc(floating, func(f spec.Address) bool { return slices.Contains(f.Addrs, a) }); i >= 0 {
		return "floating address " + floating[i].Name
	}
	return ""
}

// checkChosen refuses an address on a LAN that a node has. In a mesh that node may be at another site with the same range.
func (x *surroundings) checkChosen(w *network, a netip.Addr) error {
	if _, mesh, _ := x.env.around(); w.OnLAN() && !mesh && x.owner(a) != "" {
		return failf(ErrInUse, "network %s: address %s belongs to %s: choose another, or remove that", w.Name, a, x.owner(a))
	}
	return nil
}

// withheld counts the free addresses of an IP version that a network on a LAN gives to nobody.
func (x *surroundings) withheld(w *network, is4 bool) (count int) {
	if !w.OnLAN() {
		return 0
	}
	_, _, floating := x.env.around()
	all, ranges := slices.Collect(maps.Keys(x.addrs)), givenOut(w.Network)
	for _, f := range floating {
		all = append(all, f.Addrs...)
	}
	for _, a := range all {
		if a.Is4() == is4 && slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Contains(a) }) && w.isFree(a) && x.owner(a) != "" {
			count++
		}
	}
	return count
}

func (n *network) errWithheld() error {
	return failf(ErrExhausted, "network %s: its only free addresses are those of nodes: use a network with a larger --ip-range", n.Name)
}

func (n *network) isFree(a netip.Addr) bool {
	return slices.ContainsFunc(n.spaces, func(sp *ipam.Space) bool {
		_, taken := sp.Holder(a)
		return !taken && sp.Subnet().Contains(a)
	})
}

// nextSubnet returns a subnet of some pools that no node is in. If there is none, it returns one that taken allows.
func (x *surroundings) nextSubnet(pools []netip.Prefix, bits int, after netip.Prefix, taken []ipam.Block) (netip.Prefix, error) {
	if rules, _, _ := x.env.around(); rules >= levels.V1_0 {
		all := slices.Clone(taken)
		for p := range x.subnets {
			all = append(all, ipam.Block{Prefix: p, Reason: ipam.ByHostRoute})
		}
		for a := range x.addrs {
			all = append(all, ipam.Block{Prefix: netip.PrefixFrom(a, a.BitLen()), Reason: ipam.ByHostRoute})
		}
		if sub, err := ipam.NextSubnet(pools, bits, after, all); err == nil {
			return sub, nil
		}
	}
	return ipam.NextSubnet(pools, bits, after, taken)
}

// Surroundings tells how networks and services fit the addresses of the nodes.
type Surroundings struct {
	x         *surroundings
	networks  map[string]*network
	entrances func([]spec.NetworkAttachment) []*network
}

// Surroundings is valid until the next command.
func (s *State) Surroundings() Surroundings {
	return Surroundings{s.surroundings, s.networks, s.entrances}
}

// OfNetwork returns a warning for each subnet of a network that overlaps one of the nodes.
func (q Surroundings) OfNetwork(n spec.Network) (out []string) {
	if n.OnLAN() {
		return nil
	}
	for _, sub := range n.Subnets {
		var theirs []netip.Prefix
		for p := range q.x.subnets {
			if p.Overlaps(sub) {
				theirs = append(theirs, p)
			}
		}
		if len(theirs) > 0 {
			first := slices.MinFunc(theirs, netip.Prefix.Compare)
			names := q.x.nodes(func(p netip.Prefix) bool { return p.Masked() == first })
			out = append(out, fmt.Sprintf("subnet %s of network %s overlaps %s at %s, so tasks on that network can't reach machines there",
				sub, n.Name, first, spec.Few(names)))
		}
	}
	return out
}

// OfService returns warnings of a service's chosen addresses that nodes have, and of ports that no client can reach.
func (q Surroundings) OfService(v *spec.Service) (out []string) {
	entered := false
	for _, a := range v.Spec.Networks {
		w := q.networks[a.Network]
		for _, chosen := range a.ReplicaAddrs {
			if owner := q.x.owner(chosen); owner != "" && w != nil && w.OnLAN() {
				out = append(out, fmt.Sprintf("%s has the address %s too: if both are on one LAN, choose another with --ip", owner, chosen))
			}
		}
		entered = entered || w == nil || !w.Wired()
	}
	entered = entered || slices.ContainsFunc(q.entrances(v.Spec.Networks), q.x.shareVersion)
	if len(v.Ports) > 0 && !entered {
		w := cmp.Or(q.networks[v.Ingress], q.networks[v.Spec.Networks[0].Network])
		out = append(out, fmt.Sprintf("no client reaches port %d: network %s has only %s, and no node has such an address: "+
			"add a network with both IP versions", v.Ports[0].Published, w.Name, spec.Family(w.Subnets[0].Addr())))
	}
	return out
}

// shareVersion reports whether a node has an address of an IP version that a network has, or may have one.
func (x *surroundings) shareVersion(w *network) bool {
	for n, all := range x.of {
		if n.addrs == nil || slices.ContainsFunc(all, func(p netip.Prefix) bool { return w.hasVersionOf(p.Addr()) }) {
			return true
		}
	}
	return false
}
