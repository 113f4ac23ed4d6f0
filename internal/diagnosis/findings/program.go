package findings

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// program is where others expect a task's program to listen.
type program struct {
	ports []spec.Port  // that are published
	entry []netip.Addr // to which these lead
	named []netip.Addr // that its names stand for
	// redirects: a port without a socket may lead somewhere, by rules of its own.
	redirects bool
}

// How long a program may take to open the socket that is missing. One that has bound that port
// elsewhere has made its choice, and gets no such time.
const (
	otherPortTime = 10 * time.Second // it has another socket, like one for metrics
	startTime     = 20 * time.Second // it has none that others can reach
)

// examine returns the worst that is wrong with a program's sockets, or nil. In the time of grace after the
// program's start, that is no fault yet.
func (p program) examine(socks []Socket) (worst *Finding, grace time.Duration) {
	type target struct {
		protocol string
		port     uint16
	}
	at, published := map[target][]Socket{}, map[target]bool{}
	for _, s := range socks {
		t := target{s.Protocol, s.At.Port()}
		at[t] = append(at[t], s)
	}
	some := false // of the published ports have a socket
	for _, x := range p.ports {
		t := target{x.Protocol, x.Target}
		published[t], some = true, some || at[t] != nil
	}
	// A program opens the ports of a range when it needs them, as for passive FTP or RTP.
	inRange := func(t target) bool {
		has := func(d int) bool { return published[target{t.protocol, t.port + uint16(d)}] }
		return has(-1) && (has(-2) || has(1)) || has(1) && has(2)
	}
	var partly *Finding
	for _, x := range p.ports {
		t := target{x.Protocol, x.Target}
		if at[t] == nil {
			if worst == nil && !p.redirects && !(some && inRange(t)) {
				free := where(socks, func(s Socket) bool { return !published[target{s.Protocol, s.At.Port()}] })
				if x.Mode == modeRoute {
					worst, grace = unrouted(x.Target, socks)
				} else {
					worst, grace = unserved(x, socks, public(free))
				}
			}
			continue
		}
		to := slices.DeleteFunc(slices.Clone(p.entry), func(a netip.Addr) bool { return x.Addr.IsValid() && a.Is4() != x.Addr.Is4() })
		switch f := Misbound(at[t], to...); {
		case f == nil:
		case f.Kind != Family:
			return f, 0
		case partly == nil:
			partly = f
		}
	}
	switch {
	case worst != nil:
		return worst, grace
	case partly != nil:
		return partly, 0
	case some:
		socks = where(socks, func(s Socket) bool { return !s.Client || published[target{s.Protocol, s.At.Port()}] })
	case len(public(socks)) == 0 && slices.ContainsFunc(socks, func(s Socket) bool { return !s.loopback() }):
		// It may serve UDP at a port like those of clients.
	default:
		socks = servers(socks)
	}
	f := Misbound(socks, p.named...)
	if f.GetKind() != Loopback && !some && len(public(socks)) == 0 {
		return nil, 0 // or it is a client
	}
	return f, otherPortTime
}

const noPort = "on no port"

// unserved is the finding of a published port without a socket. free are the sockets to which no port leads.
func unserved(x spec.Port, socks, free []Socket) (*Finding, time.Duration) {
	target := portText(x.Target, x.Protocol)
	f := &Finding{Kind: Port, Target: Target(x.Target, x.Protocol), Hint: "make it listen on " + target + ", or don't publish that port"}
	leads := fmt.Sprintf("port %s leads to %s, but the program listens ", portText(x.Published, x.Protocol), target)
	if len(public(socks)) == 0 {
		f.Kind, f.Message, f.NoSocket = NoPort, leads+noPort, len(servers(socks)) == 0
		if local := servers(socks); len(local) > 0 {
			f.Message, f.Hint = leads+"only on "+list(local, address), "make it listen on port "+target+" of 0.0.0.0"
		}
		return f, startTime
	}
	f.Message = leads + "on " + Ports(socks)
	if i := slices.IndexFunc(free, func(s Socket) bool { return s.At.Port() == x.Target }); i >= 0 {
		free = free[i : i+1] // only the protocol is wrong
		f.Message = fmt.Sprintf("port %s leads to %s, but the program listens on %s", Target(x.Published, x.Protocol), f.Target, Target(x.Target, free[0].Protocol))
	}
	if len(free) > 0 {
		f.Hint = "publish the program's port instead, or make it listen on " + target
		if Ports(free) == port(free[0]) {
			f.Hint = fmt.Sprintf("publish %d:%s instead, or make it listen on %s", x.Published, port(free[0]), target)
		}
	}
	return f, otherPortTime
}
