package mesh

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Reason is why a pair has no direct way.
type Reason int

// Reasons. Those that end in Here or There name the end of the pair.
const (
	NoReason Reason = iota
	Searching
	NoUDPHere
	NoUDPThere
	SameNAT
	NewPortsHere
	NewPortsThere
	NewPortsSomewhere
	NoAnswer
	NoRelay
)

// Way is how this node reaches another.
type Way struct {
	Number int            `json:"number"`
	Kind   Kind           `json:"kind"`
	Via    int            `json:"via,omitempty"`  // the relay's number
	Addr   netip.AddrPort `json:"addr,omitzero"`  // of a direct way
	RTT    time.Duration  `json:"rtt,omitempty"`  // round trip
	MTU    int            `json:"mtu,omitempty"`  // of IP packets on a direct way, as far as the mesh has use for it; 0: unknown
	Why    Reason         `json:"why,omitempty"`  // it isn't direct
	Home   bool           `json:"home,omitempty"` // the other node is a home of this one
}

// Status is what an Engine knows.
type Status struct {
	Ways []Way `json:"ways,omitempty"` // of the pairs that are awake, the worst first
	// Open is set if the homes see this node at its own address, and Hidden if one sees it behind a NAT.
	Open   bool `json:"open,omitempty"`
	Hidden bool `json:"hidden,omitempty"`
}

// Status returns the state of the node's ways.
func (e *Engine) Status() (s Status) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	for p := range e.awake {
		if p.current.works() || p.isBusy(now) || !p.homeSince.IsZero() {
			s.Ways = append(s.Ways, e.describe(p, now))
		}
	}
	slices.SortFunc(s.Ways, func(a, b Way) int { return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Number, b.Number)) })
	// IPv6 has no NATs, but its firewalls are just as closed.
	has4 := slices.ContainsFunc(e.own, func(p netip.Prefix) bool { return p.Addr().Is4() })
	for _, at := range e.sightings(now) {
		if at.Addr().Is4() == has4 {
			own := e.isOwn(at.Addr()) && at.Port() == e.self.Port
			s.Open, s.Hidden = s.Open || own, s.Hidden || !own
		}
	}
	s.Open = s.Open && !s.Hidden
	return s
}

func (e *Engine) describe(p *pair, now time.Time) Way {
	out := Way{Number: int(p.number), Kind: None, Home: !p.homeSince.IsZero()}
	if w := p.current; w.works() {
		out.Kind, out.Addr, out.RTT = w.kind(), w.addr, w.rtt
		if w.via != nil {
			out.Via = int(w.via.number)
		}
		if w.size.size > 0 {
			out.MTU = w.size.size + udpHeaders(w.addr.Addr().Is6())
		}
	}
	own := e.traits(now)
	switch {
	case out.Kind <= Direct:
	case out.Kind == None && p.search.round <= tcpRound+1:
		out.Why = Searching
	case out.Kind == None && !p.node.Relay && len(e.homes) > 0 && !slices.ContainsFunc(e.homes, (*pair).isHop):
		out.Why = NoRelay
	case out.Kind == None:
		out.Why = NoAnswer
	case own&lacksUDP != 0:
		out.Why = NoUDPHere
	case p.traits&lacksUDP != 0:
		out.Why = NoUDPThere
	case e.shareNAT(p, now):
		out.Why = SameNAT
	case (own|p.traits)&newPorts == 0 && own&p.traits&otherPort != 0:
		out.Why = NewPortsSomewhere // one relay can't tell which
	case own&newPorts != 0, own&otherPort != 0 && p.traits&newPorts == 0:
		out.Why = NewPortsHere
	case p.traits&(newPorts|otherPort) != 0:
		out.Why = NewPortsThere
	case p.search.round <= tcpRound:
		out.Why = Searching
	default:
		out.Why = NoAnswer
	}
	return out
}

// Shortcuts returns the addresses to which WireGuard can send by itself, by the numbers of their nodes.
func (e *Engine) Shortcuts() map[int]netip.AddrPort {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := map[int]netip.AddrPort{}
	for p := range e.awake {
		if r := p.route.Load(); r != nil && r.bare && p.current.works() && p.shake.initiation == nil {
			out[int(p.number)] = r.place.Addr
		}
	}
	return out
}
