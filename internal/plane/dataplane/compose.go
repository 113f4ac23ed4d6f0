package dataplane

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/spec"
)

// inputs of a View: one field per source.
type inputs struct {
	self     string
	instance string
	underlay spec.Underlay
	// encryption and encryptAll: see spec.View
	encryption spec.Encryption
	encryptAll bool
	own        []netip.AddrPort // where this node's agent listens
	assigned   *Assignment      // nil: none yet, and none cached
	gossip     *gossip.Snapshot // nil: not started
	// sandboxes are those on this node; adopted: they include those of an earlier agent
	sandboxes []spec.Sandbox
	adopted   bool
	egresses  egresses
	// first: no View was complete yet, and meetWait isn't over
	first bool
	// refused reports endpoints to leave out; nil: none.
	refused  func(spec.Endpoint) bool
	standIn  StandIns // nil: none
	verdicts Verdicts // nil: none
	// managers and heard cache parts between Views; nil: no cache.
	managers *managers
	heard    *heard
	leavers  *leavers // nil: nothing is remembered
	tenures  *tenures // nil: nothing is remembered
}

// managers caches the parts of a View that depend on the assignment only.
type managers struct {
	of       *Assignment
	present  map[string]bool
	networks []spec.Network
	lans     []spec.Network
	assigned *spec.Catalog
	services *spec.Catalog  // those of assigned that are on the present networks
	copies   []spec.Service // of services, if the assignment has a list instead of a Catalog
	agents   []netip.AddrPort
	labels   spec.NodeLabels
	partners []*spec.Node
	provers  []*spec.Node
	entries  []string
}

func (k *managers) take(in inputs, present map[string]bool) {
	a := in.assigned
	if k.of == a && maps.Equal(k.present, present) {
		return
	}
	if !a.SameNodes(k.of) {
		k.agents = make([]netip.AddrPort, 0, 2*len(a.Nodes))
		for i := range a.Nodes {
			n := &a.Nodes[i]
			k.agents = append(k.agents, AgentPorts(n.Addr, n.ControlPort, n.GossipPort)...)
			k.agents = append(k.agents, AgentPorts(n.ListenAddr, n.ControlPort, n.GossipPort)...)
		}
	}
	was := *k
	*k = managers{of: a, present: present, agents: slices.Clip(k.agents), partners: a.Partners(in.self)}
	k.provers = provers(in, k.partners)
	for _, n := range a.Networks {
		if present[n.ID] && n.OnLAN() {
			k.lans = append(k.lans, n)
		} else if present[n.ID] && n.Wired() {
			k.networks = append(k.networks, n)
		}
	}
	spec.SortNetworks(k.lans)
	spec.SortNetworks(k.networks)
	k.follow(was)
	if len(a.Services) > 0 {
		k.copies = k.services.Copies()
	}
	k.labels = k.services.Labels(a.Nodes)
	if len(k.partners) < len(a.Nodes) && slices.ContainsFunc(k.services.With(spec.Weighted), func(s *spec.Service) bool {
		return s.Ingress != "" && len(s.Spec.Balance.Prefer) > 0
	}) {
		rest := k.partners
		for i := range a.Nodes {
			if n := &a.Nodes[i]; len(rest) > 0 && rest[0] == n {
				rest = rest[1:]
			} else if n.Status == spec.NodeReady {
				k.entries = append(k.entries, n.ID)
			}
		}
	}
}

// follow selects the services on the present networks. While these networks stay the same, it looks only at the
// services that have changed.
func (k *managers) follow(was managers) {
	if !maps.Equal(k.present, was.present) {
		was = managers{}
	}
	k.assigned = k.of.AllServices()
	var put []*spec.Service
	var remove []string
	for before, s := range k.assigned.Since(was.assigned) {
		if s != nil && slices.ContainsFunc(s.Spec.Networks, func(n spec.NetworkAttachment) bool { return k.present[n.Network] }) {
			put = append(put, s)
		} else if before != nil {
			remove = append(remove, before.ID)
		}
	}
	k.services = was.services.Edit(put, remove)
}

// met reports whether gossip has heard from every ready node. The peer through which a
// restarted agent rejoins may leave out a node that it suspects just then, for example during
// an upgrade; the tasks there would be missing from the View.
func (in inputs) met() bool {
	for _, n := range in.assigned.Partners(in.self) {
		if n.ID != in.self && n.Status == spec.NodeReady && !slices.ContainsFunc(in.gossip.Members, func(m gossip.Member) bool {
			return m.Peer.ID == n.ID && (m.Epoch > 0 || m.Liveness == spec.PeerDead)
		}) {
			return false
		}
	}
	return true
}

// compose returns a View of the sources. It changes only their caches.
//
// A network is present on this node from the moment that a task on it is assigned here until
// the last such task's namespace is gone. It is also present while it has a published port,
// because every node answers on these, and while this node connects to backends for others.
func compose(in inputs) *spec.View {
	v := &spec.View{
		Self:     in.self,
		Instance: in.instance,
		Underlay: in.underlay, Encryption: in.encryption, EncryptAll: in.encryptAll,
		Complete: in.assigned.Known() && in.gossip != nil && in.gossip.Synced && in.adopted && (!in.first || in.met()),
	}
	k, left := cmp.Or(in.managers, &managers{}), cmp.Or(in.leavers, &leavers{})
	present := map[string]bool{}
	for _, s := range in.sandboxes {
		for _, a := range s.Attachments {
			present[a.Network] = true
		}
	}
	if in.assigned != nil {
		v.Level, v.Addresses = in.assigned.Level, in.assigned.Addresses
		for i := range in.assigned.Tasks {
			t := &in.assigned.Tasks[i]
			if t.Node == in.self && t.Live() {
				for _, a := range t.Attachments {
					present[a.Network] = true
				}
			}
		}
		for _, s := range in.assigned.AllServices().With(spec.Exposed) {
			if slices.ContainsFunc(s.Ports, func(p spec.Port) bool { return p.Mode != spec.PortHost }) || s.Spec.Egress != "" ||
				len(s.Spec.Routes) > 0 {
				// A bridge network exists on one node only.
				// An encrypted one exists only on nodes with WireGuard.
				for _, id := range s.Ingresses() {
					if n, ok := in.assigned.Network(id); ok && (n.Node == "" || n.Node == in.self) && (!n.SendsEncrypted() || in.underlay.EncryptionPort != 0) {
						present[n.ID] = true
					}
				}
			}
		}
		for _, s := range in.assigned.AllServices().With(spec.Backed) {
			for i := 0; i < len(s.Spec.Networks) && slices.Contains(s.Outside.Nodes, in.self); i++ {
				present[s.Spec.Networks[i].Network] = true
			}
		}
		k.take(in, present)
		v.Networks, v.Agents, v.Labels = k.networks, append(k.agents, in.own...), k.labels
		v.Services, v.Catalog, v.Entries, v.LANs = k.copies, k.services, k.entries, k.lans
		for _, n := range left.note(k.services, k.networks) {
			if !present[n.ID] {
				present, v.Networks = maps.Clone(present), append(slices.Clone(v.Networks), n)
				present[n.ID] = true
				spec.SortNetworks(v.Networks)
			}
		}
	}
	if in.gossip != nil {
		v.Peers = withProvers(peers(in, k.partners), k.provers)
		cmp.Or(in.heard, &heard{}).take(v, in, present)
	}
	// A task's namespace gets its interfaces only when all its networks are known.
	hostPorts := in.assigned.hostPorts()
	services := map[string]string{} // by task
	if in.assigned != nil {
		for i := range in.assigned.Tasks {
			services[in.assigned.Tasks[i].ID] = in.assigned.Tasks[i].Service
		}
	}
	for _, s := range in.sandboxes {
		known := !slices.ContainsFunc(s.Attachments, func(a spec.Attachment) bool {
			_, ok := in.assigned.Network(a.Network)
			return !ok
		})
		if known {
			s.Ports, s.Service, s.Egress = hostPorts[s.Task], services[s.Task], in.egresses[s.Task]
			s.OnLAN = slices.ContainsFunc(s.Attachments, func(a spec.Attachment) bool {
				return slices.ContainsFunc(v.LANs, func(n spec.Network) bool { return n.ID == a.Network })
			})
			if was := left.removed(s.Service); was != nil {
				s.Ports = slices.DeleteFunc(slices.Clone(was.Ports), func(p spec.Port) bool { return p.Mode != spec.PortHost })
			}
			v.Sandboxes = append(v.Sandboxes, s)
		}
	}
	cmp.Or(in.tenures, &tenures{}).settle(v)
	v.SortHere()
	if left.keep(v) {
		return compose(in) // without a network that was kept
	}
	return v
}

// AgentPorts returns the addresses at which an agent listens; none for an invalid address.
func AgentPorts(at netip.Addr, ports ...int) (out []netip.AddrPort) {
	for _, p := range ports {
		if at.IsValid() && p > 0 && p <= 65535 {
			out = append(out, netip.AddrPortFrom(at, uint16(p)))
		}
	}
	return out
}

// peers returns the managers' nodes with the liveness that gossip reports. A node that gossip
// hasn't heard from counts as dead. Gossip members that the managers don't list are ignored, so
// that announcing itself doesn't make a machine a node.
func peers(in inputs, partners []*spec.Node) []spec.Peer {
	heard := make(map[string]spec.Peer, len(in.gossip.Members))
	for _, m := range in.gossip.Members {
		heard[m.Peer.ID] = m.Peer
	}
	out := slices.Grow([]spec.Peer(nil), len(partners))
	if in.assigned != nil {
		for _, n := range partners {
			p := peerOf(n)
			if h, ok := heard[n.ID]; ok {
				p.Liveness, p.MTU, p.Answers, p.Away, p.Silent = h.Liveness, h.MTU, h.Answers, h.Away, h.Silent
			}
			out = append(out, p)
		}
	}
	if h, ok := heard[in.self]; ok && !slices.ContainsFunc(out, func(p spec.Peer) bool { return p.ID == in.self }) {
		out = append(out, h)
	}
	return out
}

// peerOf returns a node that gossip hasn't heard from.
func peerOf(n *spec.Node) spec.Peer {
	p := spec.Peer{ID: n.ID, Name: n.Name, Number: n.Number, Addr: n.Addr, Liveness: spec.PeerDead,
		ControlPort: n.ControlPort, GossipPort: n.GossipPort, Keys: spec.ToPeerKeys(n.EncryptionKeys)}
	if n.DataPathAddr.IsValid() {
		p.Addr = n.DataPathAddr
	}
	return p
}
