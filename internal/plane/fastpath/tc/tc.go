package tc

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Config of a Dataplane. The zero value is ready.
type Config struct {
	Notices *nl.Notices // tell what changed; nil: everything is read in every Observe
	Bypass  bool        // use visits, plain TCP and folding, and the host bypass if the kernel has it
	Lacks   Lacks       // what to do without, beside what the kernel lacks
	Host    string      // the node's network namespace; "": this process's
	Sockets *Sockets    // nil: the node doesn't balance in sockets
}

// Dataplane implements fastpath.Dataplane.
type Dataplane struct {
	cfg  Config
	calm uint32 // see the constant

	senders   func() []string           // see SendBy
	obstacles atomic.Pointer[obstacles] // why, once the programs obey it
	unfolded  atomic.Pointer[string]    // the same for folding

	mu        sync.Mutex
	id        uint64               // tells its maps from those of other Dataplanes
	maps      map[string]*ebpf.Map // all programs that it loads share them
	read      map[string]reading   // by namespace
	host      host
	hostRules hostRules
	underlay  underlay   // of host, with what the programs may do there
	why       *obstacles // they may not do more
	attached  attached
	foldPort  uint16 // see observeTunnels
	visits    visits

	ruled       map[string]string   // the names of the filters of networks with rules, by namespace
	generations [generations]uint32 // as in the map

	shared    shared // of Config.Sockets, which owns them
	sharedIDs [2]ebpf.MapID
}

// reading is what was last read of a namespace.
type reading struct {
	stamp nl.Stamp
	due   time.Time // when it is read again, noticed or not
	place place
}

// sweepPeriod is how long what was read counts without a notice. Sysctls send none.
const sweepPeriod = 20 * time.Second

// New returns a Dataplane. Whether the kernel can do it is told by [Probe].
func New(cfg Config) *Dataplane {
	cfg.Lacks = cfg.Lacks.Here()
	return &Dataplane{cfg: cfg, calm: calm, id: rand.Uint64(), maps: map[string]*ebpf.Map{}, read: map[string]reading{}, ruled: map[string]string{},
		visits: visits{networks: map[string]visited{}}}
}

// Close ends the host bypass, and hands visits over to conntrack. The programs on Shoal's
// own devices stay. The Dataplane can be used again.
func (d *Dataplane) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := errors.Join(d.attached.close(), d.forgetPeers(anyVNI), d.endOffers(), d.visits.close())
	for _, m := range d.maps {
		err = errors.Join(err, m.Close())
	}
	clear(d.maps)
	clear(d.ruled)
	clear(d.generations[:])
	d.obstacles.Store(nil)
	d.unfolded.Store(nil)
	d.id = rand.Uint64()
	return err
}

// Probe reports why the kernel can't run the program, or nil if it can.
func Probe() error {
	return nl.DoNew(func() error {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return err
		}
		c, err := readConstants()
		if err != nil {
			return err
		}
		c.vxlan, c.wayOut, c.shared[0], c.visits, c.rules, c.plain = 1, 2, 1, true, true, true
		d := New(Config{})
		ps := d.programs(c)
		defer ps.close()
		err = device{Link: lo}.set(c.name(reserved.FastPath), []uint32{ingress}, func(uint32) (*ebpf.Program, error) { return ps.get(progFast) })
		return errors.Join(err, d.Close())
	})
}

// idle is how long conntrack remembers a TCP connection at least, in seconds, if data was
// unacknowledged or retransmitted when it last saw a packet: longer than keepalives take (tcp(7)).
const idle = 7200 + 10*75

// sysctls are those of a namespace with the program. The first two have conntrack accept a
// packet, and a reset, whose sequence number it doesn't expect. It would not translate them
// otherwise.
var sysctls = map[string]string{
	"net.netfilter.nf_conntrack_tcp_be_liberal":             "1",
	"net.netfilter.nf_conntrack_tcp_ignore_invalid_rst":     "1",
	"net.netfilter.nf_conntrack_tcp_timeout_unacknowledged": strconv.Itoa(idle),
	"net.netfilter.nf_conntrack_tcp_timeout_max_retrans":    strconv.Itoa(idle),
}

// Observe implements fastpath.Dataplane.
func (d *Dataplane) Observe(ctx context.Context, want fastpath.State) (out fastpath.State, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var addr netip.AddrPort
	if d.cfg.Bypass && !d.cfg.Lacks.Bypass {
		addr = want.Underlay
	}
	if err := errors.Join(d.share(), d.readHost(addr, want.Instance)); err != nil {
		return out, err
	}
	d.underlay, d.why = d.allowed(want.NoOffload)
	if out.Underlay = want.Underlay; !d.attached.is(d.underlay) {
		out.Fault = "the programs on the underlay's device differ"
	} else {
		d.obstacles.Store(d.why)
	}
	var port uint16
	if d.cfg.Bypass {
		port = want.FoldPort
	}
	right, why, err := d.observeTunnels(port)
	if err != nil {
		return out, fmt.Errorf("fast path: %w", err)
	} else if right {
		d.unfolded.Store(&why)
	} else {
		out.Fault = "the programs on a WireGuard device differ"
	}
	now := time.Now()
	known, vnis := map[string]bool{}, map[uint32]bool{}
	for _, w := range want.Networks {
		if err := ctx.Err(); err != nil {
			return out, err
		}
		known[w.Netns] = true
		r, err := d.reread(w.Netns, now)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return out, fmt.Errorf("network %s: fast path: %w", w.Name, err)
		}
		have := fastpath.Network{Netns: w.Netns, Name: w.Name, Absent: r.place.vxlan == 0}
		if !have.Absent {
			d.visits.networks[w.Netns] = r.place.visited()
			p := d.plan(w, r.place)
			if delete(d.ruled, w.Netns); p.rules {
				d.ruled[w.Netns] = p.filter()
			}
			if have.Fault = p.fault(); have.Fault == "" && d.offeredTo(p) != p.offerTo() {
				have.Fault = "the programs have another device for plain TCP"
			}
			vnis[p.vni] = true
			if have.Fault == "" && d.unfoldsTo(p.vni) != p.foldEnd() {
				have.Fault = "the programs have another device for folded packets"
			}
			have.Fast = w.Fast && have.Fault == ""
		}
		out.Networks = append(out.Networks, have)
	}
	d.forgetFoldEnds(vnis)
	maps.DeleteFunc(d.read, func(ns string, _ reading) bool { return !known[ns] })
	maps.DeleteFunc(d.ruled, func(ns, _ string) bool { return !known[ns] })
	maps.DeleteFunc(d.visits.networks, func(ns string, _ visited) bool { return !known[ns] })
	return out, nil
}

// share gets the maps of Config.Sockets, which has others after it was closed.
func (d *Dataplane) share() (err error) {
	if d.cfg.Sockets != nil {
		d.shared, d.sharedIDs, err = d.cfg.Sockets.share()
	}
	return err
}

// plan says which programs a network's devices should have.
type plan struct {
	place
	fast bool
	end  *device // of the egress link in the host's namespace; nil: none
}

func (d *Dataplane) plan(w fastpath.Network, at place) plan {
	p := plan{place: at, fast: w.Fast && at.vxlan != 0}
	p.calm, p.shared, p.lacks = d.calm, d.sharedIDs, d.cfg.Lacks
	p.visits, p.rules = p.fast && (w.Bypass || w.Fold) && d.cfg.Bypass, p.fast && w.Policed
	if p.plain = p.fast && w.Plain && d.cfg.Bypass; p.visits || p.rules || p.plain {
		p.owner = d.id
	}
	if end, ok := d.host.ends[at.outPeer]; ok {
		p.end = &end
		p.folds = p.visits && w.Fold
		if p.visits && !w.Fold && d.host.underlay.index != 0 {
			p.hostEnd = uint32(at.outPeer)
		}
	}
	return p
}

// filter is the name of the plan's filters.
func (p plan) filter() string {
	switch {
	case p.folds:
		return p.name(reserved.FastPath) + reserved.Folding
	case p.hostEnd == 0:
		return p.name(reserved.FastPath) + reserved.NoBypass
	}
	return p.name(reserved.FastPath)
}

// sides returns where a device should have a program.
func (p plan) sides(d device) []uint32 {
	switch name, bypass := d.Attrs().Name, p.hostEnd != 0; {
	case !p.fast, !bypass && !p.folds && strings.HasPrefix(name, reserved.DevEgress), !p.plain && name == reserved.DevPlain:
		return nil
	case (bypass || p.folds || p.rules || p.offerTo() != 0) && name == reserved.DevVXLAN, (p.rules || !bypass) && strings.HasPrefix(name, reserved.DevTask):
		return []uint32{ingress, egress}
	}
	return []uint32{ingress}
}

// fault says how the kernel differs from the plan, or returns "".
func (p plan) fault() string {
	name := p.filter()
	if p.end != nil && !p.end.has(name, p.sides(*p.end)) {
		return "the filters of device " + p.end.Attrs().Name + " differ"
	}
	for _, d := range p.devices {
		if !d.has(name, p.sides(d)) {
			return "the filters of device " + d.Attrs().Name + " differ"
		}
	}
	if p.fast && p.sysctl != "" {
		return "sysctl " + p.sysctl + " is not " + sysctls[p.sysctl]
	}
	return ""
}

// Apply implements fastpath.Dataplane.
func (d *Dataplane) Apply(ctx context.Context, op reconcile.Op) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch op := op.(type) {
	case fastpath.SetUnderlay:
		if !d.attached.is(d.underlay) {
			err = d.attachUnderlay(d.underlay)
		}
		d.obstacles.Store(d.why)
		err = errors.Join(err, d.setTunnels())
	case fastpath.Set:
		if err = d.apply(op.Want); errors.Is(err, fs.ErrNotExist) && !op.Want.Fast {
			return nil
		}
	default:
		err = fmt.Errorf("unknown operation %T", op)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", op.Object(), err)
	}
	return nil
}

// apply changes a network's filters. The VXLAN device's program starts the bypass, which needs those
// of the egress link. So that program is installed last, and removed first.
func (d *Dataplane) apply(w fastpath.Network) error {
	r, err := d.reread(w.Netns, time.Now())
	if err != nil {
		return err
	}
	p := d.plan(w, r.place)
	p.devices = slices.Clone(p.devices)
	if p.fast && p.sysctl != "" { // they send no notice
		delete(d.read, w.Netns)
	}
	name, ps := p.filter(), d.programs(p.constants)
	defer ps.close()
	for _, dev := range p.devices {
		ps.reuse(progFast, dev.program(ingress, name))
		ps.reuse(progSend, dev.program(egress, name))
	}
	outside := func() error {
		if p.end == nil {
			return nil
		}
		return nl.Do(d.cfg.Host, func() error {
			return p.end.set(name, p.sides(*p.end), func(uint32) (*ebpf.Program, error) { return ps.get(progCross) })
		})
	}
	inside := func() error {
		// Visits go to conntrack while their programs still run. It would otherwise take a server for the client.
		before := retire(w.Netns, p.visited(), r.place.others(name))
		err := errors.Join(before, nl.Do(w.Netns, func() error { return d.setInside(p, ps) }))
		if p.visits {
			err = errors.Join(err, d.watchVisits())
		}
		return err
	}
	if p.folds { // the network may have had the host bypass until now
		if err := d.forgetPeers(p.vni); err != nil {
			return err
		}
	}
	if p.hostEnd == 0 && !p.folds {
		slices.Reverse(p.devices)
		return errors.Join(inside(), outside())
	}
	if err := outside(); err != nil {
		return err
	}
	return inside()
}

// setInside changes the network's own namespace, and must be called in it.
func (d *Dataplane) setInside(p plan, ps *programs) error {
	if p.fast && p.sysctl != "" {
		for key, value := range sysctls {
			if err := nl.SetSysctl(key, value); err != nil {
				return err // without them connections would break
			}
		}
	}
	name, of := p.filter(), map[uint32]string{ingress: progFast, egress: progSend}
	var errs []error
	if p.offerTo() == 0 {
		errs = append(errs, d.offer(p))
	}
	// Without the bypass, the first device is the VXLAN device, whose earlier egress program may find peers.
	if p.hostEnd == 0 && !p.folds && p.vxlan != 0 && (!p.rules && !p.plain || p.devices[0].program(egress, name) == 0) {
		errs = append(errs, p.devices[0].clear(egress), d.forgetPeers(p.vni))
	}
	for _, dev := range p.devices {
		errs = append(errs, dev.set(name, p.sides(dev), func(side uint32) (*ebpf.Program, error) { return ps.get(of[side]) }))
		if ps.failed != nil {
			break
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return errors.Join(d.offer(p), d.unfold(p)) // last, because the devices need their programs for these packets
}
