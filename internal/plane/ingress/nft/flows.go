package nft

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// dropFlows deletes tracked connections. The next packet of a TCP connection is
// then refused, that of a UDP flow goes where a new one would.
func (f fam) dropFlows(match func(nft.Conn) bool) error {
	// The kernel walks every bucket of a table that all namespaces share, so
	// a namespace without any connection is told by its counter.
	if n, err := nl.Sysctl("net.netfilter.nf_conntrack_count"); err == nil && n == "0" {
		return nil
	}
	all, err := nft.Conns(uint8(f.af()))
	for _, c := range all {
		if match(c) {
			err = cmp.Or(err, c.Delete())
		}
	}
	return err
}

// abort ends a task's TCP sockets, given by their local and remote ends.
func abort(netns string, conns map[nft.Tuple]bool) error {
	if len(conns) == 0 {
		return nil
	}
	err := nl.Do(netns, func() error {
		_, err := nl.ResetTCPFunc(func(from, to netip.AddrPort) bool { return conns[nft.Tuple{Src: from, Dst: to}] })
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errors.ErrUnsupported) {
		return nil // the task has ended, or has to notice by itself
	}
	return err
}

// portsBy sorts ports by protocol number and published port.
func portsBy(os []ingress.Port) map[[2]uint16][]ingress.Port {
	out := map[[2]uint16][]ingress.Port{}
	for _, o := range os {
		k := [2]uint16{uint16(protoNum(o.Protocol)), o.Published}
		out[k] = append(out[k], o)
	}
	return out
}

func portOf(f nft.Conn) [2]uint16 {
	return [2]uint16{uint16(f.Proto), f.Orig.Dst.Port()}
}

// dropPort resets what is connected by published ports.
func dropPort(os ...ingress.Port) error {
	if len(os) == 0 {
		return nil
	}
	by := portsBy(os)
	return famOf(os[0]).dropFlows(func(f nft.Conn) bool {
		return slices.ContainsFunc(by[portOf(f)], func(o ingress.Port) bool {
			return (!o.Addr.IsValid() || f.Orig.Dst.Addr() == o.Addr) &&
				f.Reply.Src == o.To
		})
	})
}

// dropUntranslated deletes the entries of what was sent to ports of this
// machine before they led to where they lead now. Without that, a UDP client
// that keeps sending would be refused for ever. TCP connections that a port keeps are spared.
func (d *Dataplane) dropUntranslated(os ...ingress.Port) error {
	if len(os) == 0 {
		return nil
	}
	as, err := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, famOf(os[0]).af()) })
	if err != nil {
		return fmt.Errorf("list addresses: %w", err)
	}
	local := map[netip.Addr]bool{}
	for _, a := range as {
		local[addrOf(a.IP)] = true
	}
	by := portsBy(os)
	return famOf(os[0]).dropFlows(func(f nft.Conn) bool {
		to := f.Orig.Dst.Addr()
		return slices.ContainsFunc(by[portOf(f)], func(o ingress.Port) bool {
			return (to == o.Addr || !o.Addr.IsValid() && local[to]) &&
				(o.Protocol != spec.TCP || f.Reply.Src.Addr() != to) &&
				f.Reply.Src != o.To && !d.spare(o, f.Reply.Src)
		})
	})
}

// spare reports whether a port keeps a connection to its earlier target, and notes a virtual IP for dropSpared.
func (d *Dataplane) spare(o ingress.Port, to netip.AddrPort) bool {
	keeps := o.Protocol == spec.TCP && d.want.Keeps(o, to)
	if keeps && !isOut(to.Addr()) {
		d.spared[to.Addr()] = true
	}
	return keeps
}

// dropSpared ends the connections that ports have kept to a virtual IP. Their replicas have reset them by now, unless
// their nodes have died.
func (d *Dataplane) dropSpared(vip netip.Addr) error {
	if !d.spared[vip] {
		return nil
	}
	err := fam(vip.Is6()).dropFlows(func(f nft.Conn) bool { return f.Reply.Src.Addr() == vip && f.Orig.Dst.Addr() != vip })
	if err == nil {
		delete(d.spared, vip)
	}
	return err
}

// dropKept deletes the entries of what was sent to a port of an address before that was
// left to a program of the host (kept), or while it was: UDP clients that keep sending
// would never reach the other. What a program accepted itself by TCP goes on.
func dropKept(o ingress.Kept, kept bool) error {
	return famOf(o).dropFlows(func(f nft.Conn) bool {
		translated := f.Reply.Src.Addr() != o.Addr || f.Reply.Src.Port() != o.Published
		return f.Proto == protoNum(o.Protocol) && f.Orig.Dst.Port() == o.Published && f.Orig.Dst.Addr() == o.Addr &&
			translated == kept && (kept || o.Protocol != spec.TCP)
	})
}

// dropLocal resets what a balancer connected to tasks that are not in keep;
// within the ovns.
func dropLocal(o ingress.Local, keep map[netip.Addr]bool) error {
	return famOf(o).dropFlows(func(f nft.Conn) bool {
		dst := f.Orig.Dst.Addr()
		return f.Proto == protoNum(o.Protocol) && f.Orig.Dst.Port() == o.Slot && isOut(dst) &&
			f.Reply.Src.Addr() != dst && !keep[f.Reply.Src.Addr()]
	})
}

// isOut tells whether a is the end of some way out.
func isOut(a netip.Addr) bool {
	return slices.ContainsFunc(egress[fam(a.Is6())], func(p netip.Prefix) bool { return p.Contains(a) })
}
