package nl

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Loopback is the index of lo in every namespace (LOOPBACK_IFINDEX in linux/net/flow.h).
const Loopback = 1

// Addr is an address of a device. One that has a peer has its full length.
type Addr struct {
	netip.Prefix
	Label string // of IPv4
	Dev   int    // index
	Flags uint32 // IFA_F_…
	Scope uint8
	// Broadcast is the broadcast address that was given with it, if any.
	Broadcast netip.Addr
}

// parseAddr reads an ifaddrmsg with its attributes (rtnetlink(7)).
func parseAddr(m []byte) (out Addr, ok bool) {
	if len(m) < unix.SizeofIfAddrmsg || m[0] != unix.AF_INET && m[0] != unix.AF_INET6 {
		return out, false
	}
	out = Addr{Flags: uint32(m[2]), Scope: m[3], Dev: int(u32(m[4:]))}
	var local, peer netip.Addr
	eachAttr(m[unix.SizeofIfAddrmsg:], func(typ uint16, v []byte) {
		switch typ {
		case unix.IFA_LOCAL:
			local, _ = netip.AddrFromSlice(v)
		case unix.IFA_ADDRESS:
			peer, _ = netip.AddrFromSlice(v)
		case unix.IFA_BROADCAST:
			out.Broadcast, _ = netip.AddrFromSlice(v)
		case unix.IFA_FLAGS:
			out.Flags = u32(v)
		case unix.IFA_LABEL:
			// Most have this one, which then needs no allocation.
			if v, out.Label = bytes.TrimRight(v, "\x00"), reserved.LabelVIP; string(v) != out.Label {
				out.Label = string(v)
			}
		}
	})
	if out.Prefix = netip.PrefixFrom(peer, int(m[1])); local.IsValid() && local != peer {
		out.Prefix = netip.PrefixFrom(local, local.BitLen())
	}
	return out, out.IsValid()
}

func addrRequest(family, dev int) []byte {
	return binary.NativeEndian.AppendUint32([]byte{byte(family), 0, 0, 0}, uint32(dev))
}

// ListAddrs lists the addresses of a device, or of all if dev is 0, in the namespace of the calling thread. A device
// that is gone has none.
func ListAddrs(dev int) (out []Addr, err error) {
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		if out, err = appendAddrs(out, family, dev); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// addrChanges is held for reading during [ChangeAddr], and for writing by a dump that was interrupted.
var addrChanges sync.RWMutex

// ChangeAddr calls change, which adds or removes one address. Each such change interrupts the dumps of addresses, so
// none would finish during a long series. Here the series pauses for this process's dumps.
func ChangeAddr(change func() error) error {
	addrChanges.RLock()
	defer addrChanges.RUnlock()
	return change()
}

func appendAddrs(to []Addr, family, dev int) ([]Addr, error) {
	tries := 0
	return Dump(func() ([]Addr, error) {
		if tries++; tries > 1 {
			addrChanges.Lock()
			defer addrChanges.Unlock()
		}
		out := to
		err := request(unix.RTM_GETADDR, unix.NLM_F_DUMP, addrRequest(family, dev), func(m []byte) {
			if a, ok := parseAddr(m); ok && int(m[0]) == family && (dev == 0 || a.Dev == dev) {
				out = append(out, a)
			}
		})
		if errors.Is(err, unix.ENODEV) || lacksFamily(err) {
			return to, nil
		}
		return out, err
	})
}

// lacksFamily reports whether an error says that the kernel has no IPv6.
func lacksFamily(err error) bool {
	return errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP)
}

// LoAddrs lists the addresses of lo, of one family or of both ([unix.AF_UNSPEC]), in the namespace of the calling thread.
func LoAddrs(family int) ([]Addr, error) {
	if family == unix.AF_UNSPEC {
		return ListAddrs(Loopback)
	}
	return appendAddrs(nil, family, Loopback)
}

// LoAddr6 looks up an IPv6 address of lo in the namespace of the calling thread. It returns the zero Addr if lo lacks it.
func LoAddr6(a netip.Addr) (out Addr, err error) {
	req := appendAttr(addrRequest(unix.AF_INET6, Loopback), unix.IFA_ADDRESS, a.AsSlice())
	err = request(unix.RTM_GETADDR, unix.NLM_F_ACK, req, func(m []byte) { out, _ = parseAddr(m) })
	if Absent(err) || lacksFamily(err) {
		return Addr{}, nil
	}
	return out, err
}
