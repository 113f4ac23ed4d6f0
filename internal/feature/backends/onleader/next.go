package onleader

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// followWait is how long a handover waits for nodes that don't say that they have the successor.
const followWait = 5 * time.Second

// facts are what the leader knows beside a service.
type facts struct {
	answer        func(host string) (answer, bool)
	check         func(netip.AddrPort) (backends.Verdict, bool)
	refuse        func(netip.AddrPort) error // says why a host name must not lead to a server
	followed      func() bool                // all nodes have the service as it is
	replicaServes func() bool
	nodes         []spec.Node // that meet the constraints for the backends
	result        func(node string, at netip.AddrPort) (backends.Verdict, bool)
}

// key identifies a server within its service.
type key struct {
	backend string
	addr    netip.Addr
}

func keyOf(s spec.OutsideServer) key { return key{s.Backend, s.Addr} }

// phase is a server in one state of leaving.
type phase struct {
	key
	leaving string
}

// memory has the clocks of one service. A new leader starts them anew.
type memory struct {
	since      map[phase]time.Time
	succeeded  time.Time // since when a successor serves; zero: none does
	proposed   spec.Outside
	proposedAt time.Time
}

// next returns what a service's Outside should be now.
func (m *memory) next(v spec.Service, f facts, now time.Time) spec.Outside {
	out := spec.Outside{Servers: slices.Clone(v.Outside.Servers), KeepsReplicas: v.Outside.KeepsReplicas}
	for _, b := range v.Spec.ParsedBackends() {
		if b.Host == "" {
			continue
		}
		if a, ok := f.answer(b.Host); ok {
			follow(&out, b, a, f.refuse)
		} else if i := slices.IndexFunc(v.Outside.Failed, func(x spec.FailedLookup) bool { return x.Backend == b.String() }); i >= 0 {
			out.Failed = append(out.Failed, v.Outside.Failed[i])
		}
	}
	// Only what is stored counts as a successor, because nodes know nothing else.
	serves := slices.ContainsFunc(out.Servers, func(s spec.OutsideServer) bool { return s.Leaving == "" && s.Health == spec.BackendUp })
	if !v.Spec.HasBackends() {
		serves = f.replicaServes()
	}
	if !serves {
		m.succeeded = time.Time{}
	} else if m.succeeded.IsZero() {
		m.succeeded = now
	}
	waits := out.KeepsReplicas || slices.ContainsFunc(out.Servers, func(s spec.OutsideServer) bool { return s.Leaving == spec.BackendReplaced })
	takenOver := waits && serves && (f.followed() || now.Sub(m.succeeded) >= followWait)
	out.KeepsReplicas = out.KeepsReplicas && !takenOver
	out.Servers = m.drain(v.Spec, out.Servers, takenOver, now)
	for _, n := range f.nodes {
		out.Nodes = append(out.Nodes, n.ID)
	}
	for i := range out.Servers {
		s := &out.Servers[i]
		if len(v.Spec.BackendConstraints) > 0 {
			followNodes(s, &v.Spec, f)
			continue
		}
		at, every := backends.CheckOf(&v.Spec, *s)
		s.Via = nil
		if verdict, checked := f.check(at); verdict.Up || every == 0 {
			s.Health, s.Message = spec.BackendUp, ""
		} else if checked {
			s.Health, s.Message = spec.BackendDown, verdict.Why
		}
	}
	return out
}

// drain takes the leaving servers to their next state, and returns the servers that stay.
func (m *memory) drain(sp spec.ServiceSpec, servers []spec.OutsideServer, takenOver bool, now time.Time) (out []spec.OutsideServer) {
	since := map[phase]time.Time{}
	for _, s := range servers {
		if s.Leaving != "" {
			p := phase{keyOf(s), s.Leaving}
			since[p] = cmp.Or(m.since[p], now)
			over := now.Sub(since[p]) >= sp.Task.Grace()
			if s.Leaving == spec.BackendDraining && over {
				continue
			}
			// An address that its name has lost may soon be a stranger's, so it doesn't wait for ever.
			if takenOver || over && sp.NamesBackend(s.Backend) {
				s.Leaving = spec.BackendDraining
			}
		}
		out = append(out, s)
	}
	m.since = since
	return out
}

// follow gives a backend the servers of an answer. After a failure it keeps those that it has.
func follow(o *spec.Outside, b spec.Backend, a answer, refuse func(netip.AddrPort) error) {
	backend, why := b.String(), a.why
	var known, fresh []netip.Addr
	for _, addr := range a.addrs {
		var err error
		for _, port := range b.Ports() {
			err = cmp.Or(err, refuse(netip.AddrPortFrom(addr, port)))
		}
		switch {
		case err != nil:
			why = cmp.Or(why, err.Error())
		case slices.ContainsFunc(o.Servers, func(s spec.OutsideServer) bool { return keyOf(s) == key{backend, addr} }):
			known = append(known, addr)
		default:
			fresh = append(fresh, addr)
		}
	}
	if len(known)+len(fresh) == 0 {
		o.Failed = append(o.Failed, spec.FailedLookup{Backend: backend, Message: why})
		return
	}
	known = known[:min(len(known), spec.MaxBackendAddrs)]
	for i := range o.Servers {
		switch s := &o.Servers[i]; {
		case s.Backend != backend:
		case slices.Contains(known, s.Addr):
			s.Leaving = ""
		case s.Leaving == "":
			s.Leaving = spec.BackendReplaced
		}
	}
	for _, addr := range fresh[:min(len(fresh), spec.MaxBackendAddrs-len(known))] {
		o.Servers = append(o.Servers, spec.OutsideServer{Backend: backend, Addr: addr, Port: b.Port})
	}
}

// refuse says why a host name of a service must not lead to a server, or returns nil.
func refuse(st *state.State, v spec.Service, at netip.AddrPort) error {
	if err := spec.CheckBackendAddr(at.Addr()); err != nil {
		return err
	}
	if nodes := st.NodesWhere(func(n *spec.Node) bool { return n.HasAgentAt(at) }); len(nodes) > 0 {
		return fmt.Errorf("%s is the agent of node %s", at, nodes[0].Name)
	}
	for _, a := range v.Spec.Networks {
		n, err := st.Network(a.Network)
		if err == nil && slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Addr().Is4() == at.Addr().Is4() }) {
			return nil
		}
	}
	return fmt.Errorf("no network of the service has the IP version of %s", at.Addr())
}
