package ipvs

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

// procFile lists IPVS services and backends of a namespace. Not /proc/net,
// which is that of the process's first thread.
const procFile = "/proc/thread-self/net/ip_vs"

// timeouts of IPVS's own entries, which only count connections. That of UDP ends before conntrack's: a flow that
// begins again is balanced again. moby/ipvs takes whole seconds.
var timeouts = ipvs.Config{TimeoutTCP: kern.MinIdle * time.Second, TimeoutTCPFin: 10 * time.Second, TimeoutUDP: 20 * time.Second}

// sysctls of every overlay namespace (kernel: Documentation/networking/ipvs-sysctl.rst).
var sysctls = []struct{ key, value string }{
	{"net.ipv4.vs.expire_nodest_conn", "1"},
	{"net.ipv4.vs.expire_quiescent_template", "1"},
	{"net.ipv4.vs.sloppy_tcp", "1"},
	{"net.ipv4.vs.snat_reroute", "0"},
	{"net.ipv4.vs.conntrack", "1"},
}

// Config of a Dataplane. The zero value is ready.
type Config struct {
	Log *slog.Logger // nil: slog.Default
	// Notices tell what changed beside IPVS, which sends none. nil: everything is read in every Observe.
	Notices *nl.Notices
}

// Dataplane implements vip.Dataplane. It holds no sockets, so that a namespace can go at any
// time. Its methods may be called from one goroutine at a time.
type Dataplane struct {
	log    *slog.Logger
	reader *kern.Reader
}

var _ vip.Dataplane = (*Dataplane)(nil)

// New makes a Dataplane. Whether the kernel can do it is told by [Probe].
func New(cfg Config) *Dataplane {
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}
	return &Dataplane{log: cfg.Log,
		reader: &kern.Reader{Notices: cfg.Notices, Read: observe, Settings: anySettingsFault, Concerns: concerns, Silent: true,
			Lost: lost}}
}

// Name implements vip.Dataplane.
func (*Dataplane) Name() string { return "ipvs" }

// Observe implements vip.Dataplane.
func (d *Dataplane) Observe(ctx context.Context, want vip.State) (vip.State, error) {
	return d.reader.Observe(ctx, want)
}

// anySettingsFault also checks the times of conntrack.
func anySettingsFault(w vip.Network) string {
	return cmp.Or(kern.IdleFault(), kern.ICMPFault(w), settingsFault())
}

// concerns returns the VIP that a notice of the table is about.
func concerns(e nl.Event) (netip.Addr, bool) {
	switch e.Set {
	case mapMarks:
		return netip.AddrFromSlice(e.Key)
	case kern.SetLeaving:
		return netip.AddrFromSlice(e.Key[:len(e.Key)/2])
	}
	return netip.Addr{}, e.Set == kern.SetHairpin && e.Key != nil
}

// server gathers what is found of one VIP.
type server struct {
	vip.Server
	service  bool
	elem     uint32       // mark that new connections get; 0: none
	services []service    // one for each scheduler
	leaving  []netip.Addr // its backends in set leaving
}

func markOf(n vip.Network, a netip.Addr) uint32 {
	m, _ := n.MarkOf(a)
	return m
}

func observe(w vip.Network, scope kern.Scope, h *vip.Network) error {
	found := map[netip.Addr]*server{}
	get := func(a netip.Addr) *server {
		s := found[a]
		if s == nil {
			s = &server{Server: vip.Server{VIP: a, Mark: markOf(w, a)}}
			found[a] = s
		}
		return s
	}
	as, err := scope.Addrs(w)
	if err != nil {
		return err
	}
	for a := range as {
		get(a).Addressed = true
	}
	vipOf := func(mark uint32) (netip.Addr, bool) {
		_, base, ok := split(mark)
		a, is := w.VIPOf(base)
		return a, ok && is
	}
	var svcs []service
	if scope == nil {
		svcs, err = services(func(mark uint32) bool { _, ok := vipOf(mark); return ok })
	} else {
		svcs, err = servicesOf(w, scope)
	}
	if err != nil {
		return err
	}
	for _, s := range svcs {
		a, _ := vipOf(s.mark)
		if a.Is4() != (s.family == unix.AF_INET) {
			continue // a stranger's: no VIP of ours has this mark in this family
		}
		x := get(a)
		x.services = append(x.services, s)
	}
	for _, f := range kern.Families(w) {
		if err := observeFamily(w, f, scope, h, get); err != nil {
			return err
		}
	}
	for _, s := range found {
		x, _ := w.Server(s.VIP)
		s.judge(x)
		s.judgeLeaving(x)
		slices.SortFunc(s.Backends, func(a, b vip.Backend) int { return a.Addr.Compare(b.Addr) })
		switch {
		case s.Fault != "":
		case !s.Addressed:
			s.Fault = "its address is missing on lo"
		case !s.service:
			s.Fault = "its IPVS service is missing"
		}
		h.Servers = append(h.Servers, s.Server)
	}
	slices.SortFunc(h.Servers, func(a, b vip.Server) int { return a.VIP.Compare(b.VIP) })
	slices.SortFunc(h.Locals, netip.Addr.Compare)
	return nil
}

func settingsFault() string {
	for _, s := range sysctls {
		v, err := nl.Sysctl(s.key)
		if err != nil {
			return err.Error()
		}
		if v != s.value {
			return "sysctl " + s.key + " is " + v
		}
	}
	h, err := ipvs.New("")
	if err != nil {
		return fmt.Sprintf("IPVS netlink: %v", err)
	}
	defer h.Close()
	c, err := h.GetConfig()
	if err != nil {
		return fmt.Sprintf("read IPVS timeouts: %v", err)
	}
	if *c != timeouts {
		return fmt.Sprintf("IPVS timeouts are tcp %s, tcpfin %s, udp %s", c.TimeoutTCP, c.TimeoutTCPFin, c.TimeoutUDP)
	}
	return ""
}

func observeFamily(w vip.Network, f kern.Family, scope kern.Scope, h *vip.Network, get func(netip.Addr) *server) error {
	t, err := scope.Table(f, nil)
	if err != nil {
		return err
	}
	if scope == nil {
		if fault := rules(w, f).Fault(t); fault != "" {
			h.Fault = "table " + kern.Table + ": " + fault
		}
	}
	if t == nil {
		return nil
	}
	sets := map[string][]nft.Elem{}
	for _, name := range []string{mapMarks, kern.SetLeaving, kern.SetHairpin} {
		read := kern.Elems
		if name == mapMarks {
			read = scope.Elems
		}
		es, err := read(f, name)
		if errors.Is(err, nft.ErrNoSet) {
			h.Fault = "set " + name + " of table " + kern.Table + " is missing"
			continue
		}
		if err != nil {
			return err
		}
		sets[name] = es
	}
	for _, e := range sets[mapMarks] {
		a, ok := netip.AddrFromSlice(e.Key)
		if !ok || len(e.Val) != 4 {
			continue
		}
		s := get(a)
		s.Open, s.elem = true, binary.NativeEndian.Uint32(e.Val)
	}
	for _, e := range sets[kern.SetLeaving] {
		if v, b, ok := kern.Pair(e.Key, f); ok {
			s := get(v)
			s.leaving = append(s.leaving, b)
		}
	}
	kern.ReadHairpins(sets[kern.SetHairpin], f, h)
	return nil
}

// service is one IPVS service by firewall mark.
type service struct {
	mark           uint32
	family         uint16
	scheduler      string
	flags, timeout uint32
	dests          []dest
}

type dest struct {
	addr    netip.Addr
	port    uint16
	forward string
	weight  int
	conns   int
}

// services reads the services of the thread's namespace whose mark is ours.
func services(ours func(mark uint32) bool) ([]service, error) {
	h, err := ipvs.New("")
	if err != nil {
		return nil, fmt.Errorf("IPVS netlink: %w", err)
	}
	defer h.Close()
	list, err := nl.Dump(h.GetServices)
	if err != nil {
		return nil, fmt.Errorf("list IPVS services: %w", err)
	}
	list = slices.DeleteFunc(list, func(s *ipvs.Service) bool { return s.FWMark == 0 || !ours(s.FWMark) })
	if len(list) == 0 {
		return nil, nil
	}
	quick, err := procDests()
	if err != nil {
		return nil, err
	}
	// The file tells two services apart that share a mark (of two families)
	// only by their backends.
	uses := map[uint32]int{}
	for _, s := range list {
		uses[s.FWMark]++
	}
	var out []service
	for _, s := range list {
		x := serviceOf(s)
		ds, ok := quick[s.FWMark]
		if !ok || uses[s.FWMark] > 1 {
			if ds, err = netlinkDests(h, s); err != nil {
				return nil, err
			}
		}
		x.dests = ds
		out = append(out, x)
	}
	return out, nil
}

// servicesOf reads the services of some VIPs. One that an error hides is made again, which tells the error.
func servicesOf(w vip.Network, vips kern.Scope) (out []service, err error) {
	h, err := ipvs.New("")
	if err != nil {
		return nil, fmt.Errorf("IPVS netlink: %w", err)
	}
	defer h.Close()
	for a := range vips {
		for _, x := range schedulers {
			s, err := h.GetService(ipvsService(kern.Of(a), plan{sched: x}, markOf(w, a)))
			if err != nil {
				continue
			}
			found := serviceOf(s)
			if found.dests, err = netlinkDests(h, s); err != nil {
				return nil, err
			}
			out = append(out, found)
		}
	}
	return out, nil
}

// serviceOf returns a service without its backends.
func serviceOf(s *ipvs.Service) service {
	return service{mark: s.FWMark, family: s.AddressFamily, scheduler: s.SchedName, flags: s.Flags &^ svcHashed, timeout: s.Timeout}
}

func netlinkDests(h *ipvs.Handle, s *ipvs.Service) ([]dest, error) {
	list, err := nl.Dump(func() ([]*ipvs.Destination, error) { return h.GetDestinations(s) })
	if err != nil {
		return nil, fmt.Errorf("list backends of IPVS service %#x: %w", s.FWMark, err)
	}
	var out []dest
	for _, d := range list {
		a, _ := netip.AddrFromSlice(d.Address)
		x := dest{addr: a, port: d.Port, forward: "Masq", weight: d.Weight, conns: d.ActiveConnections + d.InactiveConnections}
		if m := d.ConnectionFlags & ipvs.ConnectionFlagFwdMask; m != ipvs.ConnectionFlagMasq {
			x.forward = fmt.Sprintf("method %d", m)
		}
		out = append(out, x)
	}
	return out, nil
}

// procDests reads the backends of those services by mark that the file lists.
func procDests() (map[uint32][]dest, error) {
	f, err := os.Open(procFile)
	if err != nil {
		return nil, fmt.Errorf("read IPVS backends: %w", err)
	}
	defer f.Close()
	return parseProc(f)
}

func parseProc(r io.Reader) (map[uint32][]dest, error) {
	out := map[uint32][]dest{}
	var mark uint32
	cur := false // whether mark is that of the last service
	sc := bufio.NewScanner(r)
	for sc.Scan() {
		w := strings.Fields(sc.Text())
		switch {
		case len(w) >= 3 && w[0] == "FWM":
			m, err := strconv.ParseUint(w[1], 16, 32)
			if err != nil {
				return nil, fmt.Errorf("read IPVS backends: line %q: %w", sc.Text(), err)
			}
			mark, cur = uint32(m), true
			out[mark] = nil // again, if it is listed twice
		case len(w) >= 4 && w[0] == "->" && cur:
			d, err := parseDest(w)
			if err != nil {
				return nil, fmt.Errorf("read IPVS backends: line %q: %w", sc.Text(), err)
			}
			out[mark] = append(out[mark], d)
		case len(w) > 0 && w[0] == "->": // of the header, or of a service by address
		default:
			cur = false
		}
	}
	if err := sc.Err(); err != nil {
		return nil, fmt.Errorf("read IPVS backends: %w", err)
	}
	return out, nil
}

// parseDest reads "-> 0A000101:0050 Masq 1 0 0" or
// "-> [fd00:0000:…]:0050 Masq 1 0 0" (ip_vs_info_seq_show).
func parseDest(w []string) (dest, error) {
	var d dest
	i := strings.LastIndexByte(w[1], ':')
	if i < 0 {
		return d, fmt.Errorf("no port in %q", w[1])
	}
	end, err := parseEnd(strings.Trim(w[1][:i], "[]"), w[1][i+1:])
	if err != nil {
		return d, err
	}
	d.addr, d.port, d.forward = end.Addr(), end.Port(), w[2]
	d.weight, err = strconv.Atoi(w[3])
	for _, n := range w[4:] { // active and inactive
		more, _ := strconv.Atoi(n)
		d.conns += more
	}
	return d, err
}

// parseEnd reads an address and a port as the files of IPVS have them: all but an IPv6 address in plain hexadecimal.
func parseEnd(host, port string) (netip.AddrPort, error) {
	p, err := strconv.ParseUint(port, 16, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	if b, err := hex.DecodeString(host); err == nil && len(b) == 4 {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b)), uint16(p)), nil
	}
	a, err := netip.ParseAddr(host)
	return netip.AddrPortFrom(a, uint16(p)), err
}

// Apply implements vip.Dataplane.
func (d *Dataplane) Apply(ctx context.Context, op reconcile.Op) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	switch op := op.(type) {
	case vip.SetNetwork:
		d.reader.Applying(op)
		err := nl.Do(op.Want.Namespace, func() error { return d.setNetwork(op) })
		if kern.NoNamespace(op.Want, err) {
			return vip.NamespaceError(op.Want, err)
		}
		return err
	case vip.SetServer, vip.DelServer:
		return d.ApplyAll(ctx, []reconcile.Op{op})[0]
	case vip.MoveFlows:
		return d.reader.MoveFlows(op)
	}
	return fmt.Errorf("%s: unknown operation %T", op.Object(), op)
}

func (d *Dataplane) setNetwork(op vip.SetNetwork) error {
	n := op.Want
	if !kern.OnlyHairpins(op) {
		if err := settings(); err != nil {
			return fmt.Errorf("network %s: %w", n.Name, err)
		}
	}
	for _, f := range kern.Families(n) {
		rs := rules(n, f)
		if kern.OnlyHairpins(op) && rs.WriteElems() == nil {
			continue
		}
		rs.Log = d.log.With("network", n.Name)
		if err := rs.Write(); err != nil {
			return fmt.Errorf("network %s: %w", n.Name, err)
		}
	}
	if err := errors.Join(kern.SetIdle(), kern.SetICMP(n)); err != nil {
		return fmt.Errorf("network %s: %w", n.Name, err)
	}
	hdr := n
	hdr.Servers = nil
	var ops []vip.SetServer
	for _, s := range n.Servers {
		ops = append(ops, vip.SetServer{Network: hdr, Want: s, Have: vip.Server{VIP: s.VIP}})
	}
	return errors.Join(setServers(ops)...)
}

// ApplyAll implements reconcile.Batcher: servers of one network share nftables
// transactions.
func (d *Dataplane) ApplyAll(ctx context.Context, ops []reconcile.Op) []error {
	d.reader.Applying(ops...)
	return kern.Batch(ctx, ops, d.Apply, setServers, delServers)
}

func settings() error {
	for _, s := range sysctls {
		if err := nl.SetSysctl(s.key, s.value); err != nil {
			return err
		}
	}
	h, err := ipvs.New("")
	if err != nil {
		return fmt.Errorf("IPVS netlink: %w", err)
	}
	defer h.Close()
	c := timeouts
	if err := h.SetConfig(&c); err != nil {
		return fmt.Errorf("set IPVS timeouts: %w", err)
	}
	return nil
}

// ipvsService is the service of a VIP, by the VIP's mark, that is like p.
func ipvsService(f kern.Family, p plan, vip uint32) *ipvs.Service {
	s := &ipvs.Service{FWMark: p.mark(vip), AddressFamily: uint16(f.AF), SchedName: p.name, Flags: p.flags, Timeout: p.timeout, Netmask: 0xffffffff}
	if f.V6 {
		s.Netmask = 128 // a prefix length for IPv6 (ip_vs_genl_parse_service)
	}
	return s
}

func ipvsDest(f kern.Family, a netip.Addr, weight int) *ipvs.Destination {
	return &ipvs.Destination{Address: net.IP(a.AsSlice()), AddressFamily: uint16(f.AF), Weight: weight,
		ConnectionFlags: ipvs.ConnectionFlagMasq}
}

// setServers makes VIPs of one network as wanted, and returns an error for each.
func setServers(ops []vip.SetServer) []error { return kern.Chunks(ops, setSome) }

// setSome makes VIPs as wanted. The order lets no connection fail: what
// closes goes out of the map first; address, service and backends are there
// before the map sends anyone; what takes no more connections is told so, or
// deleted, last.
func setSome(ops []vip.SetServer) error {
	name := fmt.Sprintf("network %s: %d vips", ops[0].Network.Name, len(ops))
	if len(ops) == 1 {
		name = ops[0].Object()
	}
	fail := func(err error) error { return fmt.Errorf("%s: %w", name, err) }
	h, err := ipvs.New("")
	if err != nil {
		return fail(fmt.Errorf("IPVS netlink: %w", err))
	}
	defer h.Close()

	if err := errors.Join(kern.AddAddrs(ops)...); err != nil {
		return fail(err)
	}
	var lacks []error // what is balanced by another policy
	for _, f := range kern.Families(ops[0].Network) {
		before, after := kern.Begin(f), kern.Begin(f)
		var mine []vip.SetServer
		for _, op := range ops {
			if op.Want.VIP.Is4() == f.V6 {
				continue
			}
			mine = append(mine, op)
			key := op.Want.VIP.AsSlice()
			if len(op.Want.Takes()) > 0 {
				continue
			}
			if err := kern.Del(before, f, mapMarks, key); err != nil {
				return fail(err)
			}
		}
		if err := before.Commit(); err != nil {
			return fail(err)
		}
		var leave []func() error
		began, removes := false, false
		for _, op := range mine {
			p, b, l, err := setService(h, f, op.Want, func(backend netip.Addr) {
				after.AddElems(kern.SetLeaving, nft.Key(kern.Way{VIP: op.Want.VIP, Backend: backend}.Key()))
				removes = true
			})
			removes = removes || op.Have.Stale || op.Have.Fault != ""
			var other *noSchedulerError
			if errors.As(err, &other) {
				lacks = append(lacks, fail(err))
			} else if err != nil {
				return fail(err)
			}
			began, leave = began || b, append(leave, l...)
			if len(op.Want.Takes()) == 0 || op.Have.Open && op.Have.Fault == "" && planOf(op.Have.Policy, op.Have.Backends) == p {
				continue // the element is as it should be
			}
			// An element with another mark can't be overwritten.
			key := op.Want.VIP.AsSlice()
			if err := kern.Del(after, f, mapMarks, key); err != nil {
				return fail(err)
			}
			after.AddElems(mapMarks, nftables.SetElement{Key: key, Val: binary.NativeEndian.AppendUint32(nil, p.mark(op.Want.Mark))})
			began = true
		}
		if err := after.Commit(); err != nil {
			return fail(err)
		}
		// The scheduler looks at one backend after the other. A packet for which it
		// looked at a backend before that took connections, and at the others after
		// they no longer did, would be refused.
		if began && len(leave) > 0 {
			nft.Grace()
		}
		for _, l := range leave {
			if err := l(); err != nil {
				return fail(err)
			}
		}
		if !removes {
			continue
		}
		if err := dropLeaving(f, mine); err != nil {
			return fail(err)
		}
	}
	return errors.Join(lacks...)
}

// setService makes a VIP's service and the backends that take connections. It returns what the
// service is like, whether a backend began to take connections, and what ends the others or deletes
// them. If the kernel lacks the scheduler, the service has round robin, and the error is a
// noSchedulerError. It calls removed with each backend that will be deleted.
func setService(h *ipvs.Handle, f kern.Family, w vip.Server, removed func(netip.Addr)) (p plan, began bool, leave []func() error, lacks error) {
	p = planOf(w.Policy, w.Backends)
	fail := func(err error) (plan, bool, []func() error, error) { return p, false, nil, err }
	s := ipvsService(f, p, w.Mark)
	put := func() error {
		err := h.NewService(s)
		if nl.Exists(err) {
			err = h.UpdateService(s)
		}
		return err
	}
	err := put()
	if kern.Absent(err) && p.sched != inTurn {
		lacks = &noSchedulerError{p.name, err}
		p = plan{inTurn, p.flags & svcPersistent, p.timeout}
		s = ipvsService(f, p, w.Mark)
		err = put()
	}
	if err != nil {
		return fail(fmt.Errorf("IPVS service %#x: %w", s.FWMark, err))
	}
	have, err := nl.Dump(func() ([]*ipvs.Destination, error) { return h.GetDestinations(s) })
	if err != nil {
		return fail(fmt.Errorf("IPVS service %#x: list backends: %w", s.FWMark, err))
	}
	left := map[netip.Addr]*ipvs.Destination{}
	for _, d := range have {
		a, ok := netip.AddrFromSlice(d.Address)
		if ok && d.Port == 0 {
			left[a] = d
			continue
		}
		leave = append(leave, func() error { return delDest(h, s, d) })
	}
	// Those that take connections first, in random order: IPVS begins with the
	// one that was added last, on every node, so the first connections of all
	// nodes, which may be the ones that last, would meet at one address.
	takes := takers(w)
	rand.Shuffle(len(takes), func(i, j int) { takes[i], takes[j] = takes[j], takes[i] })
	for _, b := range takes {
		changed, err := setDest(h, s, left[b.Addr], ipvsDest(f, b.Addr, b.Weight))
		if err != nil {
			return fail(err)
		}
		began = began || changed
		delete(left, b.Addr)
	}
	for _, a := range w.Drains() {
		if slices.Contains(w.Lost, a) {
			removed(a)
			continue // it is deleted below, if IPVS has it
		}
		b := vip.Backend{Addr: a}
		d := left[b.Addr]
		delete(left, b.Addr)
		if d != nil && alike(d, ipvsDest(f, b.Addr, b.Weight)) {
			continue
		}
		leave = append(leave, func() error {
			_, err := setDest(h, s, d, ipvsDest(f, b.Addr, b.Weight))
			return err
		})
	}
	for a, d := range left {
		removed(a)
		leave = append(leave, func() error { return delDest(h, s, d) })
	}
	more, err := tidy(h, f, w, p.sched, removed)
	if err != nil {
		return fail(err)
	}
	return p, began, append(leave, more...), lacks
}

// setDest makes a backend like want, and returns whether it had to.
func setDest(h *ipvs.Handle, s *ipvs.Service, have, want *ipvs.Destination) (changed bool, err error) {
	if have == nil {
		err = h.NewDestination(s, want)
		if nl.Exists(err) {
			err = h.UpdateDestination(s, want)
		}
	} else if alike(have, want) {
		return false, nil
	} else {
		err = h.UpdateDestination(s, want)
	}
	if err != nil {
		return false, fmt.Errorf("IPVS service %#x: backend %s: %w", s.FWMark, want.Address, err)
	}
	return true, nil
}

func alike(have, want *ipvs.Destination) bool {
	return have.Weight == want.Weight && have.ConnectionFlags&ipvs.ConnectionFlagFwdMask == want.ConnectionFlags&ipvs.ConnectionFlagFwdMask &&
		have.UpperThreshold == 0 && have.LowerThreshold == 0
}

// takers lists the backends that take connections.
func takers(s vip.Server) []vip.Backend {
	return slices.DeleteFunc(slices.Clone(s.Backends), func(b vip.Backend) bool { return b.Weight <= 0 })
}

func delDest(h *ipvs.Handle, s *ipvs.Service, d *ipvs.Destination) error {
	if err := h.DelDestination(s, d); err != nil && !kern.Absent(err) {
		return fmt.Errorf("IPVS service %#x: remove backend %s: %w", s.FWMark, d.Address, err)
	}
	return nil
}

// Probe tells whether this kernel can carry the data path, by building one VIP
// in a namespace of its own that ends with the call. It loads the modules where
// it can. The error is one line: what is missing, and what to do about it.
func Probe() error {
	err := nl.DoNew(probe)
	if err != nil && proc.Unprivileged() {
		return errors.New("the kernel keeps IPVS from this unprivileged container") // whatever the container's root does
	}
	return err
}

func probe() error {
	// moby/ipvs looks the module up once per process: not before it is there.
	if _, err := os.Stat(procFile); err != nil {
		out, merr := loadModules()
		if _, err := os.Stat(procFile); err != nil {
			return noIPVS(string(out), merr)
		}
	}
	n := vip.Network{Name: "probe", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
	a := netip.MustParseAddr("10.0.0.2")
	if err := rules(n, kern.V4).Write(); err != nil {
		return fmt.Errorf("no nftables with NAT in this kernel, which the IPVS data path needs, too: run 'modprobe -a nf_tables nft_nat': %w", err)
	}
	if err := kern.ProbeFlows(kern.V4); err != nil {
		return fmt.Errorf("the IPVS data path can't read tracked connections: run 'modprobe nf_conntrack_netlink': %w", err)
	}
	if err := settings(); err != nil {
		return fmt.Errorf("this kernel's IPVS is too old or built without a setting that Shoal needs: %w", err)
	}
	s := vip.Server{VIP: a, Mark: markOf(n, a), Backends: []vip.Backend{{Addr: netip.MustParseAddr("10.0.0.3"), Weight: 1}}}
	if err := setSome([]vip.SetServer{{Network: n, Want: s, Have: vip.Server{VIP: a}}}); err != nil {
		return fmt.Errorf("this kernel's IPVS has no round robin scheduler: run 'modprobe ip_vs_rr': %w", err)
	}
	return nil
}

// noIPVS is the error for a kernel whose IPVS is still missing after modprobe
// said out and ended with err. The output of modprobe is several lines, one per
// module and cause; what of it tells causes apart is kept.
func noIPVS(out string, err error) error {
	const load = "'modprobe -a ip_vs ip_vs_rr'"
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("no IPVS in this kernel, and modprobe is not installed; to use IPVS: run %s on the host", load)
	case strings.Contains(out, "not found"):
		return fmt.Errorf("no IPVS in this kernel (ip_vs module not found); to use IPVS: install the kernel's modules, then run %s", load)
	case strings.Contains(out, "not permitted"):
		return fmt.Errorf("no IPVS in this kernel (not permitted to load module ip_vs); to use IPVS: run %s on the host", load)
	}
	why := strings.Join(strings.Fields(out), " ")
	if why == "" && err != nil {
		why = err.Error()
	}
	if why == "" {
		why = "modprobe ip_vs succeeded, but " + procFile + " doesn't exist"
	}
	return fmt.Errorf("no IPVS in this kernel (%s); to use IPVS: run %s", why, load)
}
