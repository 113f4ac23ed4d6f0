package tc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/nft"
	"github.com/shoalnet/shoal/internal/nl"
)

// visit is struct visit of bpf/visits.h, in memory that the programs change.
type visit struct {
	cookie uint64
	_      uint64
	flow   flow
	state  atomic.Uint32
}

// flow has addresses and ports as they are in packets.
type flow struct {
	src, dst     [4]byte
	sport, dport [2]byte
}

func (f flow) reversed() flow { return flow{f.dst, f.src, f.dport, f.sport} }

// Bits of a visit's state.
const (
	visitInUse    = 0x02
	visitAcked    = 0x04
	visitDone     = 0x08 | 0x10 // one bit for each side
	visitNoticed  = 0x20        // by a sweep; a new visit in the same place doesn't have it
	visitOutward  = 0x40
	visitAwaiting = 0x80
)

// awaited is how many seconds conntrack remembers a connection whose last packet asks for an answer.
const awaited = 300

// visitPeriod is the time between sweeps. The second sweep that finds a visit open hands it over.
const visitPeriod = time.Second

// visitLease is how long visits may begin after a sweep. So none begins long after its agent has ended.
const visitLease = visitPeriod + visitPeriod/4

// visits hands connections over to conntrack. Dataplane.mu guards it.
type visits struct {
	watched  *ebpf.Map // see bpf/visits.h; Dataplane.maps owns it
	memory   []byte
	all      []visit            // in memory
	networks map[string]visited // by namespace
	timer    *time.Timer        // of the next sweep
}

// visited is a network whose programs may begin visits.
type visited struct {
	cookie           uint64
	open, halfClosed uint32 // seconds that conntrack remembers such a connection
}

// watchVisits starts the sweeps, unless they run. Close ends them.
func (d *Dataplane) watchVisits() error {
	m := d.maps["visits"]
	if d.visits.timer != nil || m == nil { // no program was loaded
		return nil
	}
	memory, err := unix.Mmap(m.FD(), 0, int(m.MaxEntries())*int(unsafe.Sizeof(visit{})), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map the table of new connections: %w", err)
	}
	d.visits.memory, d.visits.all = memory, unsafe.Slice((*visit)(unsafe.Pointer(&memory[0])), m.MaxEntries())
	d.visits.timer = time.AfterFunc(visitPeriod, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.visits.timer != nil {
			// A visit that stays goes on working, until the next sweep. Without a lease, conntrack gets the connections.
			_, _ = d.visits.lease(), d.visits.sweep(false)
			d.visits.timer.Reset(visitPeriod)
		}
	})
	d.visits.watched = d.maps["watched"]
	return d.visits.lease()
}

// lease lets visits begin until the next sweep is overdue.
func (vs *visits) lease() error {
	var now unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &now)
	if err == nil {
		err = vs.watched.Put(uint32(0), now.Nano()+int64(visitLease))
	}
	if err != nil {
		return fmt.Errorf("let short connections skip conntrack: %w", err)
	}
	return nil
}

// pause hands all visits over. None begins before the next sweep.
func (vs *visits) pause() error {
	if vs.timer == nil {
		return nil
	}
	return errors.Join(vs.watched.Put(uint32(0), int64(0)), waitForPrograms(), vs.sweep(true))
}

// close hands all visits over. No more may begin.
func (vs *visits) close() error {
	if vs.timer == nil {
		return nil
	}
	vs.timer.Stop()
	err := errors.Join(vs.pause(), unix.Munmap(vs.memory))
	vs.watched, vs.memory, vs.all, vs.timer = nil, nil, nil, nil
	return err
}

// sweep hands over the open visits that the last sweep has noticed, or all open ones.
func (vs *visits) sweep(all bool) error {
	due := map[uint64][]*visit{}
	for i := range vs.all {
		v := &vs.all[i]
		if s := v.state.Load(); s&visitInUse == 0 || s&visitDone == visitDone {
			continue
		}
		if v.state.Or(visitNoticed)&visitNoticed != 0 || all {
			due[v.cookie] = append(due[v.cookie], v)
		}
	}
	var errs []error
	for netns, n := range vs.networks {
		if len(due[n.cookie]) == 0 {
			continue
		}
		err := nl.Do(netns, func() error {
			for _, v := range due[n.cookie] {
				if err := n.handOver(v); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("namespace %s: add a connection to conntrack: %w", netns, err))
		}
		delete(due, n.cookie)
	}
	for _, orphans := range due { // their network is gone
		for _, v := range orphans {
			if s := v.state.Load(); s&visitNoticed != 0 {
				v.state.CompareAndSwap(s, 0)
			}
		}
	}
	return errors.Join(errs...)
}

// handOver gives a visit an entry in conntrack, and then frees its place. It must be called in the
// network's namespace. If a packet changes the visit meanwhile, the entry is made again. That ends,
// because only the first attempt minds visitAwaiting, and a visit's state loses no other bit.
func (n visited) handOver(v *visit) error {
	for in, silent := v.flow, true; ; silent = false {
		s := v.state.Load()
		if s&visitInUse == 0 || s&visitNoticed == 0 {
			return nil
		}
		state, seconds := uint8(vnl.TCP_CONNTRACK_ESTABLISHED), n.open
		switch {
		case s&visitDone == visitDone:
			state, seconds = vnl.TCP_CONNTRACK_CLOSE, 10
		case s&visitDone != 0:
			state, seconds = vnl.TCP_CONNTRACK_CLOSE_WAIT, n.halfClosed
		case s&visitAcked == 0:
			state, seconds = vnl.TCP_CONNTRACK_SYN_RECV, 60
		}
		if silent && s&visitAwaiting != 0 {
			seconds = min(seconds, awaited)
		}
		f := in
		if s&visitOutward != 0 {
			f = in.reversed()
		}
		if err := track(f, state, seconds); err != nil {
			return err
		}
		if v.state.CompareAndSwap(s, 0) || !silent && v.state.CompareAndSwap(s^visitAwaiting, 0) {
			return nil
		}
	}
}

// Bits of an entry's status (linux/netfilter/nf_conntrack_common.h).
const (
	ipsSeenReply = 1 << 1
	ipsAssured   = 1 << 2
	ipsConfirmed = 1 << 3
)

// track adds an entry for a TCP connection, in place of an earlier one with the same ports.
// netlink.ConntrackCreate can't set the status, without which a full table drops the entry.
func track(f flow, state uint8, seconds uint32) error {
	request := func(kind, flags int, attrs ...*vnl.RtAttr) error {
		_, err := nft.Request(unix.AF_INET, unix.NFNL_SUBSYS_CTNETLINK, kind, flags|unix.NLM_F_ACK, attrs...)
		return err
	}
	// By its replies, which also finds one that NAT has led to these ports.
	if err := request(vnl.IPCTNL_MSG_CT_DELETE, 0, f.reversed().tuple(vnl.CTA_TUPLE_REPLY)); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	status := uint32(ipsSeenReply | ipsConfirmed)
	if state != vnl.TCP_CONNTRACK_SYN_RECV {
		status |= ipsAssured
	}
	info := vnl.NewRtAttr(unix.NLA_F_NESTED|vnl.CTA_PROTOINFO, nil)
	info.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_PROTOINFO_TCP, nil).AddRtAttr(vnl.CTA_PROTOINFO_TCP_STATE, []byte{state})
	err := request(vnl.IPCTNL_MSG_CT_NEW, unix.NLM_F_CREATE|unix.NLM_F_EXCL,
		f.tuple(vnl.CTA_TUPLE_ORIG), f.reversed().tuple(vnl.CTA_TUPLE_REPLY), info,
		vnl.NewRtAttr(vnl.CTA_STATUS, binary.BigEndian.AppendUint32(nil, status)),
		vnl.NewRtAttr(vnl.CTA_TIMEOUT, binary.BigEndian.AppendUint32(nil, seconds)))
	if errors.Is(err, unix.EEXIST) {
		return nil // a packet has just met the rules
	}
	return err
}

func (f flow) tuple(kind int) *vnl.RtAttr {
	t := vnl.NewRtAttr(unix.NLA_F_NESTED|kind, nil)
	ip := t.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_TUPLE_IP, nil)
	ip.AddRtAttr(vnl.CTA_IP_V4_SRC, f.src[:])
	ip.AddRtAttr(vnl.CTA_IP_V4_DST, f.dst[:])
	ports := t.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_TUPLE_PROTO, nil)
	ports.AddRtAttr(vnl.CTA_PROTO_NUM, []byte{unix.IPPROTO_TCP})
	ports.AddRtAttr(vnl.CTA_PROTO_SRC_PORT, f.sport[:])
	ports.AddRtAttr(vnl.CTA_PROTO_DST_PORT, f.dport[:])
	return t
}
