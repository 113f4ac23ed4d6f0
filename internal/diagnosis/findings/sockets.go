package findings

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// Socket accepts connections, or datagrams of any sender.
type Socket struct {
	Protocol string // spec.TCP, spec.UDP or spec.SCTP
	At       netip.AddrPort
	V6Only   bool // it takes no IPv4, although it is at ::
	Client   bool // it may as well be that of a UDP client
}

// Reader reads a task's network namespace, by its name.
type Reader interface {
	// Sockets lists its sockets, without those of Shoal's name server.
	Sockets(netns string) ([]Socket, error)
	// Redirects reports whether it has rules of its own, by which a port without a socket may lead somewhere.
	Redirects(netns string) bool
}

// Accepts reports whether the socket gets what is sent to its port at an address.
func (s Socket) Accepts(to netip.Addr) bool {
	a := s.At.Addr().Unmap()
	if !a.IsUnspecified() {
		return a == to
	}
	return a.Is4() == to.Is4() || a.Is6() && !s.V6Only
}

func (s Socket) loopback() bool { return s.At.Addr().Unmap().IsLoopback() }

// where returns the sockets that pass a test.
func where(socks []Socket, test func(Socket) bool) []Socket {
	return slices.DeleteFunc(slices.Clone(socks), func(s Socket) bool { return !test(s) })
}

// At returns the sockets of a port.
func At(socks []Socket, protocol string, port uint16) []Socket {
	return where(socks, func(s Socket) bool { return s.Protocol == protocol && s.At.Port() == port })
}

// servers returns the sockets that only servers have.
func servers(socks []Socket) []Socket { return where(socks, func(s Socket) bool { return !s.Client }) }

// public returns the servers' sockets that others can reach.
func public(socks []Socket) []Socket {
	return where(socks, func(s Socket) bool { return !s.Client && !s.loopback() })
}

// portText writes a port as --publish takes it.
func portText(port uint16, protocol string) string {
	if protocol == spec.TCP {
		return strconv.Itoa(int(port))
	}
	return Target(port, protocol)
}

// Target returns what [Finding] has as the target of a published port.
func Target(port uint16, protocol string) string { return fmt.Sprintf("%d/%s", port, protocol) }

// list names the first few sockets, in the order of their ports.
func list(socks []Socket, name func(Socket) string) string {
	var out []string
	for _, s := range slices.SortedFunc(slices.Values(socks), func(a, b Socket) int {
		return cmp.Or(cmp.Compare(a.At.Port(), b.At.Port()), cmp.Compare(a.Protocol, b.Protocol), a.At.Compare(b.At))
	}) {
		out = append(out, name(s))
	}
	return spec.Few(slices.Compact(out))
}

func port(s Socket) string { return portText(s.At.Port(), s.Protocol) }

func address(s Socket) string {
	text := netip.AddrPortFrom(s.At.Addr().Unmap(), s.At.Port()).String()
	if s.Protocol != spec.TCP {
		text += "/" + s.Protocol
	}
	return text
}

// Ports names the ports at which others can reach servers, like "80, 53/udp"; "" if there are none.
func Ports(socks []Socket) string {
	if socks = public(socks); len(socks) == 0 {
		return ""
	}
	return list(socks, port)
}

// Misbound returns why none of some sockets accepts what is sent to one of a task's addresses. It returns nil
// if each address has a socket, or if there are no sockets.
func Misbound(socks []Socket, addrs ...netip.Addr) *Finding {
	missed := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return slices.ContainsFunc(socks, func(s Socket) bool { return s.Accepts(a) })
	})
	if len(socks) == 0 || len(missed) == 0 {
		return nil
	}
	all := "0.0.0.0"
	if !slices.ContainsFunc(missed, netip.Addr.Is4) {
		all = "::"
	} else if slices.ContainsFunc(missed, netip.Addr.Is6) {
		all = "0.0.0.0 and ::"
	}
	open := where(socks, func(s Socket) bool { return !s.loopback() })
	if len(open) == 0 {
		return &Finding{Kind: Loopback, Message: "listens only on " + list(socks, address), Hint: "make it listen on " + all}
	}
	if !slices.ContainsFunc(open, func(s Socket) bool { return !s.At.Addr().Unmap().IsUnspecified() }) {
		has, lacks := "IPv4", "IPv6"
		if missed[0].Is4() {
			has, lacks = lacks, has
		}
		return &Finding{Kind: Family, Message: fmt.Sprintf("listens only on %s (%s), so connections over %s are refused", has, list(open, address), lacks),
			Hint: "make it listen on " + all + " too"}
	}
	return &Finding{Kind: Address, Message: fmt.Sprintf("listens only on %s, so connections to %s are refused", list(open, address), missed[0]),
		Hint: "make it listen on " + all}
}
