// Package host limits what tasks send into the node's tunnels, with the qdisc HTB. Packets of the fast path pass no hook
// of nftables there. A device has the qdisc only while a path has a limit.
package host

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	rawnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/throttle"
)

const (
	root = reserved.QdiscThrottle << 16 // the qdisc's handle; a class adds a node's number
	// droppedSize stands for the bytes of a packet that a device has dropped.
	droppedSize = 1000
	// burstShare of a second's bytes may pass at once. A kernel's timers may be coarse.
	burstShare = 50
	fullPacket = 1600 // bytes
	// The packets that wait for a limit: in a queue for each flow, or in one for all.
	fairQueue, plainQueue = 256, 32
)

var tunnelNames = []string{reserved.DevMesh, reserved.DevWireGuard + "0", reserved.DevWireGuard + "1", reserved.DevESP}

// Kernel implements throttle.Kernel in the caller's network namespace.
type Kernel struct {
	Instance string
}

func (k Kernel) tunnels() ([]netlink.Link, error) {
	var all []netlink.Link
	for _, name := range tunnelNames {
		switch l, err := netlink.LinkByName(name); {
		case nl.Absent(err):
		case err != nil:
			return nil, fmt.Errorf("read device %s: %w", name, err)
		case strings.HasPrefix(l.Attrs().Alias, "shoal "+k.Instance+" "):
			all = append(all, l)
		}
	}
	return all, nil
}

// classes returns the limits of a device, by the nodes' numbers.
func classes(l netlink.Link) (map[int]*netlink.HtbClass, error) {
	list, err := nl.Dump(func() ([]netlink.Class, error) { return netlink.ClassList(l, 0) })
	if err != nil {
		return nil, fmt.Errorf("list the classes of device %s: %w", l.Attrs().Name, err)
	}
	all := map[int]*netlink.HtbClass{}
	for _, c := range list {
		if htb, ok := c.(*netlink.HtbClass); ok && htb.Handle>>16 == reserved.QdiscThrottle {
			all[int(htb.Handle-root)] = htb
		}
	}
	return all, nil
}

// Read adds up the counters of all tunnels.
func (k Kernel) Read() (throttle.Reading, error) {
	r := throttle.Reading{At: time.Now(), Usage: map[int]throttle.Usage{}}
	tunnels, err := k.tunnels()
	if err != nil {
		return r, err
	}
	for _, l := range tunnels {
		if s := l.Attrs().Statistics; s != nil {
			r.Offered += s.TxBytes + droppedSize*s.TxDropped
		}
		all, err := classes(l)
		if err != nil {
			return r, err
		}
		for number, c := range all {
			if s, was := c.Statistics, r.Usage[number]; s != nil && s.Basic != nil && s.Queue != nil {
				r.Usage[number] = throttle.Usage{Bytes: was.Bytes + s.Basic.Bytes, Delays: was.Delays + uint64(s.Queue.Overlimits),
					Waiting: was.Waiting || s.Queue.Qlen > 0}
			}
		}
	}
	return r, nil
}

// Set gives all tunnels the same limits, because a pair may change between them.
func (k Kernel) Set(vxlanPort int, rates map[int]uint64) error {
	tunnels, err := k.tunnels()
	for _, l := range tunnels {
		if failed := set(l, vxlanPort, rates); failed != nil {
			err = errors.Join(err, fmt.Errorf("device %s: %w", l.Attrs().Name, failed))
		}
	}
	return err
}

func set(l netlink.Link, vxlanPort int, rates map[int]uint64) error {
	qdisc := netlink.NewHtb(netlink.QdiscAttrs{LinkIndex: l.Attrs().Index, Handle: root, Parent: netlink.HANDLE_ROOT})
	qdiscs, err := nl.Dump(func() ([]netlink.Qdisc, error) { return netlink.QdiscList(l) })
	if err != nil {
		return fmt.Errorf("list its qdiscs: %w", err)
	}
	has := slices.ContainsFunc(qdiscs, func(q netlink.Qdisc) bool { return q.Attrs().Handle == root })
	switch {
	case len(rates) == 0 && has:
		return netlink.QdiscDel(qdisc)
	case len(rates) == 0:
		return nil
	case !has:
		if err := netlink.QdiscAdd(qdisc); err != nil {
			return fmt.Errorf("add the qdisc htb, which needs the module sch_htb and a device without another qdisc: %w", err)
		}
		if err := addFilters(l, probeFilters(vxlanPort)); err != nil {
			return errors.Join(err, netlink.QdiscDel(qdisc))
		}
	}
	had, err := classes(l)
	if err != nil {
		return err
	}
	for number, c := range had {
		if rates[number] == 0 {
			err = errors.Join(err, removeClass(l, c, number))
		}
	}
	for number, rate := range rates {
		err = errors.Join(err, setClass(l, vxlanPort, number, rate, had[number] == nil))
	}
	return err
}

func classOf(number int) uint32 { return root | uint32(uint16(number)) }

func setClass(l netlink.Link, vxlanPort, number int, rate uint64, isNew bool) error {
	burst := uint32(rate/burstShare + fullPacket)
	class := netlink.NewHtbClass(netlink.ClassAttrs{LinkIndex: l.Attrs().Index, Handle: classOf(number), Parent: root},
		netlink.HtbClassAttrs{Rate: 8 * rate, Buffer: burst, Cbuffer: burst, Quantum: fullPacket})
	if err := netlink.ClassReplace(class); err != nil {
		return fmt.Errorf("set the class of node %d: %w", number, err)
	}
	if !isNew {
		return nil
	}
	if err := errors.Join(addQueue(l, number), addFilters(l, taskFilters(vxlanPort, number))); err != nil {
		return errors.Join(err, removeClass(l, class, number))
	}
	return nil
}

// addQueue replaces a class's queue, which would hold seconds of packets. With fq_codel, other flows pass the flood.
func addQueue(l netlink.Link, number int) error {
	fair := &netlink.FqCodel{LinkIndex: l.Attrs().Index, Parent: classOf(number), Limit: fairQueue}
	if netlink.QdiscAdd(fair) == nil {
		return nil
	}
	req := rawnl.NewNetlinkRequest(unix.RTM_NEWQDISC, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	req.AddData(&rawnl.TcMsg{Ifindex: int32(l.Attrs().Index), Parent: classOf(number)})
	req.AddData(rawnl.NewRtAttr(rawnl.TCA_KIND, rawnl.ZeroTerminated("pfifo")))
	req.AddData(rawnl.NewRtAttr(rawnl.TCA_OPTIONS, rawnl.Uint32Attr(plainQueue)))
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("add the queue of node %d: %w", number, err)
	}
	return nil
}

func removeClass(l netlink.Link, class netlink.Class, number int) error {
	if err := errors.Join(removeFilters(l, number), netlink.ClassDel(class)); err != nil {
		return fmt.Errorf("remove the class of node %d: %w", number, err)
	}
	return nil
}
