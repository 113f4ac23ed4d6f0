package engine

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// portBinding is a published port. One without HostPort gets any. One with a later HostPortEnd gets
// any of that range.
type portBinding struct {
	Proto                       int // of IP
	Port, HostPort, HostPortEnd int
	HostIP                      string
}

// protocols are those that ports can have, by their number in IP (netinet/in.h).
var protocols = map[int]string{6: "tcp", 17: "udp", 132: "sctp"}

// choice is a published port that may have any number from first to last.
type choice struct {
	spec.Port
	first, last uint16
}

// choices are a container's published ports.
type choices []choice

// choicesOf checks the bindings. One that is given for 0.0.0.0 and for :: counts once.
func choicesOf(bindings []portBinding) (choices, error) {
	var out choices
	seen := map[choice]bool{}
	for _, b := range bindings {
		last := max(b.HostPort, b.HostPortEnd)
		if b.Port < 1 || b.Port > 65535 || b.HostPort < 0 || last > 65535 || protocols[b.Proto] == "" {
			return nil, fmt.Errorf("published port %d to %d, protocol %d: use ports 1 to 65535 of TCP, UDP or SCTP", last, b.Port, b.Proto)
		}
		c := choice{spec.Port{Published: uint16(b.HostPort), Target: uint16(b.Port), Protocol: protocols[b.Proto], Mode: spec.PortHost}, uint16(b.HostPort), uint16(last)}
		if a, err := netip.ParseAddr(b.HostIP); err == nil && !a.IsUnspecified() {
			c.Addr = a.Unmap()
		}
		if !seen[c] || c.Published == 0 {
			out = append(out, c)
		}
		seen[c] = true
	}
	// Small ranges choose first, so that large ones don't take their only ports.
	slices.SortStableFunc(out, func(a, b choice) int { return cmp.Compare(a.last-a.first, b.last-b.first) })
	return out, nil
}

// ports returns the ports. It moves each one of a range on to a number that is free on this machine.
func (cs choices) ports() ([]spec.Port, error) {
	var out []spec.Port
	for i := range cs {
		c := &cs[i]
		for c.first < c.last && (slices.ContainsFunc(out, c.Clashes) || inUse(c.Port)) {
			if err := c.next(); err != nil {
				return nil, err
			}
		}
		out = append(out, c.Port)
	}
	return spec.DistinctPorts(out)
}

func (c *choice) next() error {
	if c.Published == c.last {
		return fmt.Errorf("all ports from %d to %d/%s are in use on this node: use a larger range", c.first, c.last, c.Protocol)
	}
	c.Published++
	return nil
}

// avoid moves a port of a range on if the managers refused it, as they know of ports that no socket
// has here. It returns nil then, and otherwise the reason to give up.
func (cs choices) avoid(refusal error) error {
	why := causeof.Error(refusal)
	for i, c := range cs {
		if c.first < c.last && connect.CodeOf(refusal) == connect.CodeFailedPrecondition &&
			cause.IsAt(why, c.Published, c.Protocol) {
			return cs[i].next()
		}
	}
	return refusal
}

// inUse reports whether a socket of this machine has a port.
func inUse(p spec.Port) bool {
	host := ""
	if p.Addr.IsValid() {
		host = p.Addr.String()
	}
	at := net.JoinHostPort(host, strconv.Itoa(int(p.Published)))
	var socket io.Closer
	var err error
	switch p.Protocol {
	case spec.TCP:
		socket, err = net.Listen(spec.TCP, at)
	case spec.UDP:
		socket, err = net.ListenPacket(spec.UDP, at)
	default:
		return false
	}
	if err == nil {
		socket.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}
