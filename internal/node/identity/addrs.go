package identity

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// AddrFlags are the addresses that init and join are given: each an address or an
// interface's name, with the control port or without; or nothing.
type AddrFlags struct {
	Advertise, Listen, DataPath string
	// V6 has the node advertise an IPv6 address, if it isn't told which: the manager that it
	// joins has one.
	V6 bool
	// ControlPort takes the place of the agent's, unless it is 0.
	ControlPort int
}

// SetAddrs sets where the node is reached and where it listens. An advertised address
// that no interface has is a NAT's, which leads to where the node listens.
func (id *Identity) SetAddrs(f AddrFlags) error {
	if f.ControlPort < 0 || f.ControlPort > math.MaxUint16 {
		return fmt.Errorf("control port %d: use 1 to %d", f.ControlPort, math.MaxUint16)
	}
	id.ControlPort = cmp.Or(f.ControlPort, id.ControlPort)
	own, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("list this machine's addresses: %w", err)
	}
	for _, s := range []string{f.DataPath, f.Listen, f.Advertise} { // an interface's name means its address of the same family
		if host, _, err := net.SplitHostPort(s); err == nil {
			s = host
		}
		if a, err := spec.ParseAddr(s); err == nil && !a.IsUnspecified() {
			f.V6 = a.Is6()
		}
	}
	mine := func(a netip.Addr) bool { return hasAddr(own, a) }
	bound := func(flag, s string) (netip.Addr, error) {
		if s, err = withoutPort(flag, s, id.ControlPort); err != nil {
			return netip.Addr{}, err
		}
		// Docker's default: the node listens where it is reached.
		if a, err := spec.ParseAddr(s); s == "" || err == nil && a.IsUnspecified() {
			return netip.Addr{}, nil
		}
		a, err := advertiseAddr(s, f.V6)
		if err == nil && !mine(a) {
			err = fmt.Errorf("%s is not one of this machine's addresses: give one of its own with %s", a, flag)
		}
		return a, err
	}
	listen, err := bound("--listen-addr", f.Listen)
	if err != nil {
		return err
	}
	dataPath, err := bound("--data-path-addr", f.DataPath)
	if err != nil {
		return err
	}
	advertise, err := withoutPort("--advertise-addr", f.Advertise, id.ControlPort)
	if err != nil {
		return err
	}
	if advertise == "" && listen.IsValid() {
		advertise = listen.String()
	}
	if id.Addr, err = advertiseAddr(advertise, f.V6); err != nil {
		return err
	}
	if mine(id.Addr) && listen.IsValid() && listen != id.Addr {
		return fmt.Errorf("this node would advertise %s but listen on %s: give one address for both, or only --advertise-addr", id.Addr, listen)
	}
	if id.NATed = !mine(id.Addr); id.NATed {
		if !listen.IsValid() {
			if listen, err = advertiseAddr("", id.Addr.Is6()); err != nil {
				return fmt.Errorf("no interface of this machine has the address %s: give a local address with --listen-addr", id.Addr)
			}
		}
		if !dataPath.IsValid() {
			dataPath = listen
		}
	}
	for _, a := range []netip.Addr{listen, dataPath} {
		if a.IsValid() && a.Is4() != id.Addr.Is4() {
			return fmt.Errorf("%s and %s are not of one family: nodes reach each other by IPv4 or by IPv6", id.Addr, a)
		}
	}
	if listen != id.Addr {
		id.ListenAddr = listen
	}
	if dataPath != id.Addr {
		id.DataPathAddr = dataPath
	}
	return nil
}

// OwnAddr reports whether an interface of this machine has an address. It is true if the
// interfaces can't be listed.
func OwnAddr(a netip.Addr) bool {
	own, err := net.InterfaceAddrs()
	return err != nil || hasAddr(own, a)
}

func hasAddr(own []net.Addr, a netip.Addr) bool {
	return slices.ContainsFunc(own, func(o net.Addr) bool {
		p, err := netip.ParsePrefix(o.String())
		return err == nil && p.Addr().Unmap().WithZone("") == a.WithZone("")
	})
}

// withoutPort takes the port off an address, as Docker has it there. It can only be the
// agent's control port.
func withoutPort(flag, s string, control int) (string, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return s, nil
	}
	if port != strconv.Itoa(control) {
		return "", fmt.Errorf("%s %s: the control port of this node is %d: leave the port out, or start the agent with --control-port %s", flag, s, control, port)
	}
	return host, nil
}

// outside are addresses in documentation space (RFC 5737, RFC 3849). connect(2) of a UDP
// socket sends nothing: it only picks the route and its source address.
var outside = map[bool]string{false: "192.0.2.1:9", true: "[2001:db8::1]:9"}

// sourceAddr returns the address that the default route of a family would use.
func sourceAddr(v6 bool) (netip.Addr, error) {
	c, err := net.Dial("udp", outside[v6])
	if err != nil {
		return netip.Addr{}, err
	}
	defer c.Close()
	a := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	if a.IsLinkLocalUnicast() {
		return a, fmt.Errorf("%s is link-local", a)
	}
	return a, nil
}

// advertiseAddr resolves what the user gave: an address, an interface's name, or nothing,
// which is the address that the default route would use. v6 prefers IPv6 where there is a
// choice.
func advertiseAddr(s string, v6 bool) (netip.Addr, error) {
	if s == "" {
		a, err := sourceAddr(v6)
		if err != nil {
			a, err = sourceAddr(!v6)
		}
		if err != nil {
			return netip.Addr{}, fmt.Errorf("no address to advertise, because there is no default route: use --advertise-addr")
		}
		return a, nil
	}
	if a, err := spec.ParseAddr(s); err == nil {
		switch {
		case a.IsUnspecified() || a.IsMulticast():
			return netip.Addr{}, fmt.Errorf("advertise address %s is not reachable from other machines: use one of this machine's addresses", a)
		case a.Is6() && a.IsLinkLocalUnicast():
			return netip.Addr{}, fmt.Errorf("address %s is link-local, so it has another meaning on each machine: use a global or unique local address (fd00::/8)", a)
		}
		return a, nil
	}
	ifi, err := net.InterfaceByName(s)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("advertise address %q is neither an address nor an interface of this machine", s)
	}
	addrs, err := ifi.Addrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("addresses of interface %s: %w", s, err)
	}
	// A host that is routed by BGP has its address on lo, after 127.0.0.1.
	routed := slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.IsGlobalUnicast()
	})
	var other netip.Addr
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		switch ip := p.Addr().Unmap(); {
		case err != nil || ip.IsLinkLocalUnicast() || routed && ip.IsLoopback():
		case ip.Is6() == v6:
			return ip, nil
		case !other.IsValid():
			other = ip
		}
	}
	if other.IsValid() {
		return other, nil
	}
	return netip.Addr{}, fmt.Errorf("interface %s has no address to advertise", s)
}
