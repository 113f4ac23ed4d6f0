package nft

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// listener is a socket that takes what comes for its port.
type listener struct {
	addr  netip.Addr // unspecified: all
	port  uint16
	inode string
}

// States of sockets in /proc/net (linux/net/tcp_states.h). A UDP socket that is
// connected takes from its peer only.
const (
	stateListen = "0A"
	stateClose  = "07"
)

// listeners lists the listeners of a protocol in the calling thread's namespace.
func listeners(proto string) ([]listener, error) {
	var out []listener
	if proto == spec.SCTP {
		return sctpListeners()
	}
	if proto == spec.TCP {
		// For /proc/net/tcp the kernel walks the connections of all namespaces, closed ones too.
		ls, err := nl.Listeners()
		for _, l := range ls {
			out = append(out, listener{l.At.Addr().Unmap(), l.At.Port(), strconv.FormatUint(uint64(l.Inode), 10)})
		}
		if !errors.Is(err, errors.ErrUnsupported) {
			return out, err
		}
	}
	state := map[string]string{spec.TCP: stateListen, spec.UDP: stateClose}[proto]
	for _, file := range []string{proto, proto + "6"} {
		f, err := os.Open("/proc/thread-self/net/" + file)
		if errors.Is(err, fs.ErrNotExist) {
			continue // no IPv6
		}
		if err != nil {
			return nil, fmt.Errorf("list listening sockets: %w", err)
		}
		// Listening TCP sockets come first (tcp_seq_next in net/ipv4/tcp_ipv4.c);
		// there may be very many others.
		ls, err := parseSockets(f, state, proto == spec.TCP)
		f.Close()
		if err != nil {
			return nil, fmt.Errorf("list listening sockets: %w", err)
		}
		out = append(out, ls...)
	}
	return out, nil
}

// parseSockets reads a file of /proc/net (proc_net_tcp(5)): those of one state,
// only up to the first of another state if first is set.
func parseSockets(r io.Reader, state string, first bool) ([]listener, error) {
	var out []listener
	sc := bufio.NewScanner(r)
	for n := 0; sc.Scan(); n++ {
		f := strings.Fields(sc.Text())
		if n == 0 || len(f) < 10 {
			continue
		}
		if f[3] != state {
			if first {
				break
			}
			continue
		}
		a, port, ok := parseSockAddr(f[1])
		if ok {
			out = append(out, listener{a, port, f[9]})
		}
	}
	return out, sc.Err()
}

// parseSockAddr reads an address as the kernel prints it: words of four octets
// in host order, a colon, the port.
func parseSockAddr(s string) (netip.Addr, uint16, bool) {
	h, p, ok := strings.Cut(s, ":")
	b, err := hex.DecodeString(h)
	port, perr := strconv.ParseUint(p, 16, 16)
	if !ok || err != nil || perr != nil || len(b)%4 != 0 {
		return netip.Addr{}, 0, false
	}
	if native.Uint16([]byte{1, 0}) == 1 { // little endian
		for i := 0; i < len(b); i += 4 {
			slices.Reverse(b[i : i+4])
		}
	}
	a, ok := netip.AddrFromSlice(b)
	return a.Unmap(), uint16(port), ok
}

// sctpListeners reads /proc/net/sctp/eps: the port is the sixth column, the
// inode the eighth, and addresses follow. The file has no word on which sockets
// listen; one that is bound counts.
func sctpListeners() ([]listener, error) {
	b, err := os.ReadFile("/proc/thread-self/net/sctp/eps")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list SCTP sockets: %w", err)
	}
	var out []listener
	for l := range strings.Lines(string(b)) {
		f := strings.Fields(l)
		if len(f) < 8 {
			continue
		}
		if port, err := strconv.ParseUint(f[5], 10, 16); err == nil {
			out = append(out, listener{netip.IPv4Unspecified(), uint16(port), f[7]})
		}
	}
	return out, nil
}

// observeHolders reports who has wanted ports, and reserves those that nobody
// has.
func (d *Dataplane) observeHolders(ports []ingress.Port, want ingress.State, have *ingress.State) error {
	addrs, err := d.reservable(len(ports))
	if err != nil {
		return err
	}
	mine := make(map[string]bool, len(d.reserved))
	for _, s := range d.reserved {
		mine[s.inode] = true
	}
	wanted := make(map[reservation]bool, len(d.reserved))
	held := map[string]bool{}                 // inodes
	all := map[string]map[uint16][]listener{} // by protocol and port
	for _, p := range ports {
		if all[p.Protocol] == nil {
			found, err := listeners(p.Protocol)
			if err != nil {
				return err
			}
			by := map[uint16][]listener{}
			for _, l := range found {
				if !mine[l.inode] {
					by[l.port] = append(by[l.port], l)
				}
			}
			all[p.Protocol] = by
		}
		free := true
		kept := map[netip.Addr]bool{}
		proxied := func(a netip.Addr) bool {
			return p.Protocol == spec.TCP && (p.Published == spec.HTTPPort || p.Published == spec.HTTPSPort) &&
				want.Get(ingress.Kept{Addr: a, Published: p.Published, Protocol: p.Protocol}.Key()) != nil
		}
		for _, l := range all[p.Protocol][p.Published] {
			at, ok := l.takes(p)
			if !ok || !free || kept[at] || proxied(at) {
				continue
			}
			held[l.inode] = true
			have.Add(ingress.Holder{Addr: p.Addr, Published: p.Published, Protocol: p.Protocol, V6: ingress.Is6(p), At: at, By: d.program(l.inode)})
			free, kept[at] = at.IsValid(), true
		}
		at := addrs[fam(ingress.Is6(p))]
		if p.Addr.IsValid() {
			at = []netip.Addr{p.Addr}
		}
		for _, a := range at {
			if k := (reservation{a, p.Published, p.Protocol}); free && !kept[a] && !proxied(a) && d.reserve(k) {
				wanted[k] = true
			}
		}
	}
	for k := range d.reserved {
		if !wanted[k] {
			d.release(k)
		}
	}
	for inode := range d.names {
		if !held[inode] {
			delete(d.names, inode)
		}
	}
	return nil
}

// probeAddr is a loopback address that nobody listens at alone.
var probeAddr = netip.AddrFrom4([4]byte{127, 83, 104, 1})

// takes tells whether a listener would lose packets to p: at one address of those
// where p is published, or, with none, at all of them.
func (l listener) takes(p ingress.Port) (at netip.Addr, ok bool) {
	if ingress.Is6(p) {
		switch {
		case l.addr.Is4():
			return at, false
		case l.addr.IsUnspecified():
			return at, true
		case !p.Addr.IsValid():
			return l.addr, true
		}
		return at, l.addr == p.Addr
	}
	switch {
	case l.addr.Is4() && l.addr.IsUnspecified():
		return at, true
	case l.addr.Is4() && !p.Addr.IsValid():
		return l.addr, true
	case l.addr.Is4():
		return at, l.addr == p.Addr
	case !l.addr.IsUnspecified():
		return at, false // an IPv6 address
	}
	// [::] takes IPv4 as well, unless it is set to IPv6 only, which shows only
	// in that IPv4 can still be bound to.
	if p.Protocol == spec.SCTP {
		return at, true
	}
	fd, err := bind(reservation{probeAddr, p.Published, p.Protocol})
	if err == nil {
		unix.Close(fd)
	}
	return at, errors.Is(err, unix.EADDRINUSE)
}

// program names the program that has a socket.
func (d *Dataplane) program(inode string) string {
	if n, ok := d.names[inode]; ok {
		return n
	}
	name := "another program"
	link := "socket:[" + inode + "]"
	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range fds {
		if l, err := os.Readlink(fd); err == nil && l == link {
			pid := strings.Split(fd, "/")[2]
			comm, _ := os.ReadFile("/proc/" + pid + "/comm")
			name = fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(comm)), pid)
			break
		}
	}
	d.names[inode] = name
	return name
}
