package tc

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// visit is the beginning of struct visit of bpf/visits.h, in memory that the programs change.
type visit struct {
	cookie uint64
	_      uint64
	flow   flow
	state  atomic.Uint32
}

// visit6 is a whole visit with visitIPv6.
type visit6 struct {
	visit
	src, dst [16]byte
}

// flow has ports as they are in packets, and addresses of IPv4 or digests.
type flow struct {
	src, dst     [4]byte
	sport, dport [2]byte
}

// inward returns the ends of the packets that come from the other node.
func (v *visit) inward(state uint32) ends {
	src, dst := netip.AddrFrom4(v.flow.src), netip.AddrFrom4(v.flow.dst)
	if state&visitIPv6 != 0 {
		whole := (*visit6)(unsafe.Pointer(v))
		src, dst = netip.AddrFrom16(whole.src), netip.AddrFrom16(whole.dst)
	}
	return ends{src, dst, v.flow.sport, v.flow.dport}
}

// Bits of a visit's state.
const (
	visitInUse    = 0x02
	visitAcked    = 0x04
	visitDone     = 0x08 | 0x10 // one bit for each side
	visitNoticed  = 0x20        // by a sweep; a new visit in the same place doesn't have it
	visitOutward  = 0x40
	visitAwaiting = 0x80
	visitIPv6     = 0x100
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
	table    visitTable
	networks map[string]visited // by namespace
	timer    *time.Timer        // of the next sweep
}

// visited is a network whose programs may begin visits.
type visited struct {
	cookie           uint64
	open, halfClosed uint32 // seconds that conntrack remembers such a connection
}

func (p place) visited() visited { return visited{p.cookie, p.openMS / 1000, p.halfClosedMS / 1000} }

// visitTable is a map of visits in memory. The zero value is empty.
type visitTable struct {
	memory []byte
	size   int // of a visit
}

func openVisits(m *ebpf.Map) (visitTable, error) {
	size := int(m.ValueSize())
	if size%8 != 0 || size < int(unsafe.Sizeof(visit{})) {
		return visitTable{}, fmt.Errorf("the table of new connections has entries of %d bytes", size)
	}
	memory, err := unix.Mmap(m.FD(), 0, int(m.MaxEntries())*size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return visitTable{}, fmt.Errorf("map the table of new connections: %w", err)
	}
	return visitTable{memory, size}, nil
}

func (t visitTable) close() error {
	if t.memory == nil {
		return nil
	}
	return unix.Munmap(t.memory)
}

// open yields the visits that haven't ended.
func (t visitTable) open(yield func(*visit) bool) {
	for at := 0; at < len(t.memory); at += t.size {
		v := (*visit)(unsafe.Pointer(&t.memory[at]))
		if s := v.state.Load(); s&visitInUse != 0 && s&visitDone != visitDone && !yield(v) {
			return
		}
	}
}

// handOver hands all open visits of a network over.
func (t visitTable) handOver(netns string, n visited) error {
	var due []*visit
	for v := range t.open {
		if v.cookie == n.cookie {
			v.state.Or(visitNoticed)
			due = append(due, v)
		}
	}
	return n.handOverAll(netns, due)
}

// watchVisits lets visits begin, and starts the sweeps unless they run. Close ends them.
func (d *Dataplane) watchVisits() error {
	m := d.maps["visits"]
	if m == nil { // no program was loaded
		return nil
	} else if d.visits.timer != nil {
		return d.visits.lease()
	}
	var err error
	if d.visits.table, err = openVisits(m); err != nil {
		return err
	}
	d.visits.timer = time.AfterFunc(visitPeriod, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.visits.timer != nil {
			// A visit that stays goes on working, until the next sweep. Without a lease, conntrack gets the connections.
			_, _ = d.visits.lease(), d.visits.sweep(false)
			d.visits.timer.Reset(sleep.UntilBeat(visitPeriod))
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

// endLease returns when no visit can begin.
func endLease(watched *ebpf.Map) error {
	var until int64
	if err := watched.Lookup(uint32(0), &until); err != nil || until == 0 {
		return err
	}
	return errors.Join(watched.Put(uint32(0), int64(0)), waitForPrograms())
}

// close hands all visits over. No more may begin.
func (vs *visits) close() error {
	if vs.timer == nil {
		return nil
	}
	vs.timer.Stop()
	err := errors.Join(endLease(vs.watched), vs.sweep(true), vs.table.close())
	vs.watched, vs.table, vs.timer = nil, visitTable{}, nil
	return err
}

// sweep hands over the open visits that the last sweep has noticed, or all open ones.
func (vs *visits) sweep(all bool) error {
	due := map[uint64][]*visit{}
	for v := range vs.table.open {
		if v.state.Or(visitNoticed)&visitNoticed != 0 || all {
			due[v.cookie] = append(due[v.cookie], v)
		}
	}
	var errs []error
	for netns, n := range vs.networks {
		errs = append(errs, n.handOverAll(netns, due[n.cookie]))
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

func (n visited) handOverAll(netns string, due []*visit) error {
	if len(due) == 0 {
		return nil
	}
	err := nl.Do(netns, func() error {
		for _, v := range due {
			if err := n.handOver(v); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("namespace %s: add a connection to conntrack: %w", netns, err)
	}
	return nil
}

// handOver gives a visit an entry in conntrack, and then frees its place. It must be called in the
// network's namespace. If a packet changes the visit meanwhile, the entry is made again. That ends,
// because only the first attempt minds visitAwaiting, and a visit's state loses no other bit.
func (n visited) handOver(v *visit) error {
	for silent := true; ; silent = false {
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
		f := v.inward(s)
		if s&visitOutward != 0 {
			f = f.reversed()
		}
		if err := track(f, state, seconds); err != nil {
			return err
		}
		if v.state.CompareAndSwap(s, 0) || !silent && v.state.CompareAndSwap(s^visitAwaiting, 0) {
			return nil
		}
	}
}
