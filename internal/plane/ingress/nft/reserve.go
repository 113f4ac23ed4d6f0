package nft

import (
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// reservation names a port at an address of the host.
type reservation struct {
	addr      netip.Addr
	published uint16
	protocol  string
}

// socket is what reserves a port.
type socket struct {
	fd    int
	inode string
}

// maxReserved bounds the sockets: the agent needs its file descriptors (often
// 1,024, or a few thousand) for more than the ports of somebody's range.
const maxReserved = 500

// hostAddrs are the host's addresses, as they were last read.
type hostAddrs struct {
	stamp nl.Stamp
	due   time.Time
	addrs map[fam][]netip.Addr
}

// reservable lists the addresses at which to reserve ports that are published at
// all of them, fewer where there are many ports. A program that wants the port at all
// addresses is refused by a socket at a single one. The loopback addresses are not
// among them: programs that serve their own machine, such as systemd-resolved at
// 127.0.0.53, may come at any time.
func (d *Dataplane) reservable(ports int) (map[fam][]netip.Addr, error) {
	if ports == 0 {
		return nil, nil
	}
	stamp, ok := d.cfg.Notices.At(d.cfg.HostNetns, d.table)
	if now := time.Now(); !ok || now.After(d.addrs.due) || stamp.Since(d.addrs.stamp)&nl.Addrs != 0 {
		as, err := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
		if err != nil {
			return nil, fmt.Errorf("list addresses: %w", err)
		}
		d.addrs = hostAddrs{stamp: stamp, due: now.Add(sweepPeriod), addrs: map[fam][]netip.Addr{}}
		for _, a := range as {
			if ip := addrOf(a.IP); !ip.IsLoopback() && !isOut(ip) && !relayNets[false].Contains(ip) &&
				!(ip.Is6() && ip.IsLinkLocalUnicast()) {
				d.addrs.addrs[fam(ip.Is6())] = append(d.addrs.addrs[fam(ip.Is6())], ip)
			}
		}
	}
	out := map[fam][]netip.Addr{}
	for f, as := range d.addrs.addrs {
		out[f] = as[:min(len(as), max(1, maxReserved/ports))]
	}
	return out, nil
}

// bind makes a socket that has a port, and takes nothing.
func bind(k reservation) (int, error) {
	typ, proto := unix.SOCK_STREAM, unix.IPPROTO_TCP
	if k.protocol == spec.UDP {
		typ, proto = unix.SOCK_DGRAM, unix.IPPROTO_UDP
	}
	family, sa := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(k.published), Addr: k.addr.As16()})
	if k.addr.Is4() {
		family, sa = unix.AF_INET, &unix.SockaddrInet4{Port: int(k.published), Addr: k.addr.As4()}
	}
	fd, err := unix.Socket(family, typ|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, proto)
	if err != nil {
		return -1, err
	}
	err = unix.Bind(fd, sa)
	if err == nil && k.protocol == spec.UDP {
		// A bound UDP socket would swallow what comes while the port refuses.
		// One that is connected, to itself, takes from its peer only.
		err = unix.Connect(fd, sa)
	}
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// reserve takes a port for us, and reports whether we have it.
func (d *Dataplane) reserve(k reservation) bool {
	if _, ok := d.reserved[k]; ok || k.protocol == spec.SCTP || len(d.reserved) >= maxReserved {
		return ok
	}
	fd, err := bind(k)
	if err != nil {
		return false
	}
	s := socket{fd: fd}
	var st unix.Stat_t
	if unix.Fstat(fd, &st) == nil {
		s.inode = strconv.FormatUint(st.Ino, 10)
	}
	d.reserved[k] = s
	return true
}

func (d *Dataplane) release(k reservation) {
	if s, ok := d.reserved[k]; ok {
		unix.Close(s.fd)
		delete(d.reserved, k)
	}
}
