// Package nft is ingress.Dataplane in the Linux kernel: nftables, routes and
// rules in the host's namespace and in the overlay namespaces.
//
// # How ours is told from others'
//
//	nftables   a table of our own in each namespace
//	route      protocol 84 (ingress.RouteProtocol)
//	rule       protocol 84
//	sysctl     route_localnet, src_valid_mark and rp_filter of a device of the overlay
//	device     the relay, by its name and alias
//	delivery   routes and rules of floating addresses on the host, protocol 85
//
// # Reserved ports
//
// A published port is reserved by a socket that is bound and neither listens
// nor receives, so that no program starts to listen on a port whose packets it
// would never see. That is a courtesy: where it can't be had, the port works
// all the same, and the listener is noticed by the next Observe. Close releases
// the ports.
package nft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// Config of a Dataplane.
type Config struct {
	Instance string       // see spec.View.Instance
	Log      *slog.Logger // nil: slog.Default
	// HostNetns is the name of the namespace that stands for the host's; ""
	// is this process's own, which is what an agent uses.
	HostNetns string
	// Notices tell what changed since it was read. nil: everything is read in
	// every Observe.
	Notices *nl.Notices
}

// Dataplane implements ingress.Dataplane. Its methods may be called from one
// goroutine at a time, but for Blocked.
type Dataplane struct {
	cfg      Config
	log      *slog.Logger
	table    string // in the host's namespace
	reserved map[reservation]socket
	names    map[string]string   // of programs by their socket's inode
	read     map[string]*reading // of namespaces, "" the host's table
	routes   *reading            // of the host
	sorted   sortedWant
	last     observation
	addrs    hostAddrs
	// settled has the floating addresses and bound tasks as they were when their connections were last checked.
	settled map[any]ingress.Object
	holders map[int]bool  // numbers of the nodes that have served a floating address
	want    ingress.State // of the last Observe
	noRelay bool          // the device was absent, and hasn't been wanted since
	// spared has the virtual IPs that ports have left, and keep connections to.
	spared map[netip.Addr]bool
	// prompts are the goroutines of promptOrphans. They end with prompting.
	prompts    sync.WaitGroup
	prompting  context.Context
	endPrompts context.CancelFunc
}

var _ ingress.Dataplane = (*Dataplane)(nil)

// New makes a Dataplane. Whether the kernel can do it is told by [Probe].
func New(cfg Config) *Dataplane {
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}
	return &Dataplane{cfg: cfg, log: cfg.Log, table: ingress.TableName(cfg.Instance),
		reserved: map[reservation]socket{}, names: map[string]string{}, read: map[string]*reading{},
		settled: map[any]ingress.Object{}, holders: map[int]bool{}, spared: map[netip.Addr]bool{}}
}

// Close releases the reserved ports. The Dataplane can be used again.
func (d *Dataplane) Close() {
	for k := range d.reserved {
		d.release(k)
	}
	if d.prompting != nil {
		d.endPrompts()
		d.prompts.Wait()
		d.prompting = nil
	}
}

// do runs fn in an object's namespace.
func (d *Dataplane) do(netns string, fn func() error) error {
	if netns == "" {
		netns = d.cfg.HostNetns
	}
	return nl.Do(netns, fn)
}

// ---- reading ----

// Observe implements ingress.Dataplane.
func (d *Dataplane) Observe(ctx context.Context, want ingress.State) (ingress.State, error) {
	if d.sorted.places == nil || !want.Same(d.want.Set) || !slices.Equal(want.Ways, d.want.Ways) {
		d.sorted, d.last = sortWant(want), observation{}
	}
	d.want = want
	places := d.sorted.places
	var have observation
	err := d.do("", func() error { return d.observeHost(want, *places[""], &have) })
	if err != nil {
		return ingress.State{}, fmt.Errorf("the host's namespace: %w", err)
	}
	maps.DeleteFunc(d.read, func(ns string, _ *reading) bool { return places[ns] == nil })
	for _, w := range want.Ways {
		if err := ctx.Err(); err != nil {
			return ingress.State{}, err
		}
		err := d.reread(w.Netns, *places[w.Netns], &have, func(have *ingress.State) error {
			return d.do(w.Netns, func() error {
				return errors.Join(observeNetns(false, w.Netns, want, have), observeNetns(true, w.Netns, want, have))
			})
		})
		if errors.Is(err, fs.ErrNotExist) {
			continue // and so is all that would be in it
		}
		if err != nil {
			return ingress.State{}, fmt.Errorf("network %s: %w", w.Network, err)
		}
	}
	d.checkBound(want, &have.live)
	have.join(want, d.last)
	d.last = have
	return have.all, nil
}

// observeHost reads the host's namespace; here are the objects wanted in it.
func (d *Dataplane) observeHost(want, here ingress.State, seen *observation) error {
	have := &seen.live
	if err := d.observeHolders(d.sorted.ports, want, have); err != nil {
		return err
	}
	if err := d.rereadRoutes(want, seen); err != nil {
		return err
	}
	for _, w := range want.Ways {
		v, err := nl.Sysctl(localnetKey(w.Dev))
		if err != nil || v != "1" {
			continue
		}
		if o := (ingress.Localnet{Dev: w.Dev}); want.Get(o.Key()) == nil || len(linkSettings(w.Dev)) == 0 {
			have.Add(o)
		}
	}
	err := d.reread("", here, seen, func(have *ingress.State) error {
		return errors.Join(d.observeTable(false, here, have), d.observeTable(true, here, have))
	})
	if err != nil {
		return err
	}
	// Of this one the kernel sends no notice.
	for _, f := range families {
		if o, ok := have.Get(ingress.HostTable{V6: bool(f)}.Key()).(ingress.HostTable); ok && o.Fault == "" {
			o.Fault = timeoutFault()
			have.Add(o)
		}
	}
	return errors.Join(d.observeRelay(want, have), d.checkFloating(have))
}

// observeTable reads a family's table of the host.
func (d *Dataplane) observeTable(f fam, want ingress.State, have *ingress.State) error {
	t, err := f.table(d.table)
	if err != nil || t == nil {
		return err
	}
	o := ingress.HostTable{Name: d.table, V6: bool(f)}
	if w, ok := want.Get(o.Key()).(ingress.HostTable); ok {
		o = w
	}
	o.Fault = hostRules(o).Fault(t)
	have.Add(o)
	observeSourcePorts(f, t, "", want, have)
	if err := observeFloating(f, t, want, have); err != nil {
		return err
	}
	kept, err := f.elems(d.table, setKept)
	if err != nil {
		return err
	}
	for _, e := range kept {
		if a, proto, port, ok := parseKey(e.key); ok && a.IsValid() {
			have.Add(ingress.Kept{Addr: a, Published: port, Protocol: proto})
		}
	}
	return observePorts(f, t, "", have)
}

func observeNetns(f fam, ns string, want ingress.State, have *ingress.State) error {
	if err := observeNodeRoutes(f, ns, have); err != nil {
		return err
	}
	t, err := f.table(ingress.NetnsTable)
	if err != nil {
		return err
	}
	nodes := map[int]int{} // how many of a node's parts there are, 4 being all
	have.Each(func(o ingress.Object) {
		if n, ok := o.(ingress.Node); ok && n.Netns == ns && n.V6 == bool(f) {
			nodes[n.Number] = routeParts(n)
		}
	})
	if t != nil {
		o := ingress.Table{Netns: ns, V6: bool(f)}
		if w, ok := want.Get(o.Key()).(ingress.Table); ok {
			o = w
		}
		o.Fault = netnsRules(o).Fault(t)
		have.Add(o)
		observeSourcePorts(f, t, ns, want, have)
		for _, name := range []string{mapNodes, mapZones} {
			es, err := f.elems(ingress.NetnsTable, name)
			if err != nil {
				return err
			}
			for _, e := range es {
				number, ok := nodeOf(e.key)
				if !ok {
					continue
				}
				nodes[number] += 0
				for _, w := range nodeElems(ingress.Node{Number: number}) {
					if w.set == name && string(w.val) == string(e.val) {
						nodes[number]++
					}
				}
			}
		}
		if err := observePorts(f, t, ns, have); err != nil {
			return err
		}
		if err := errors.Join(observeLocals(f, t, ns, want, have), observeEgress(f, t, ns, want, have)); err != nil {
			return err
		}
	}
	for number, n := range nodes {
		o := ingress.Node{Netns: ns, Number: number, V6: bool(f)}
		if x, ok := have.Get(o.Key()).(ingress.Node); ok {
			o.MTU = x.MTU
		}
		if n != 4 {
			o.Fault = "parts are missing"
		}
		have.Add(o)
	}
	return nil
}

// nodeOf is the inverse of spec.VTEPMAC.
func nodeOf(mac []byte) (int, bool) {
	if len(mac) != 6 || !slices.Equal(mac[:3], spec.VTEPMAC(0)[:3]) {
		return 0, false
	}
	return int(mac[3])<<16 | int(mac[4])<<8 | int(mac[5]), true
}

func observeLocals(f fam, t *nft.Table, ns string, want ingress.State, have *ingress.State) error {
	es, err := f.elems(ingress.NetnsTable, mapLocal)
	if err != nil {
		return err
	}
	seen := map[any]bool{}
	add := func(proto string, slot uint16, elemThere bool, ch *nft.KernelChain) {
		o := ingress.Local{Netns: ns, Protocol: proto, Slot: slot, V6: bool(f)}
		if seen[o.Key()] {
			return
		}
		seen[o.Key()] = true
		if w, ok := want.Get(o.Key()).(ingress.Local); ok {
			o = w
		}
		switch {
		case !elemThere:
			o.Fault = "its element in map " + mapLocal + " is missing"
		case ch == nil:
			o.Fault = "its chain is missing"
		case ch.Hook >= 0:
			o.Fault = "its chain has a hook"
		case len(ch.Rules) != 1 || ch.Rules[0].Comment != localRule(o, false).Comment:
			o.Fault = "its backends are others"
		}
		have.Add(o)
	}
	for _, e := range es {
		_, proto, slot, ok := parseKey(e.key)
		if !ok {
			continue
		}
		o := ingress.Local{Protocol: proto, Slot: slot}
		add(proto, slot, e.chain == localChain(o), t.Chains[localChain(o)])
	}
	for name, ch := range t.Chains {
		if proto, slot, ok := parseLocalChain(name); ok {
			add(proto, slot, false, ch)
		}
	}
	return nil
}

// localRule is the rule of a balancer's chain. One without backends has a rule that does
// nothing, to tell what is draining. pending says that connections of removed backends are
// still to be reset.
func localRule(o ingress.Local, pending bool) nft.Rule {
	x, f := nft.Return, fam(o.V6)
	if bs := ingress.Addrs(o.Backends); len(bs) > 0 {
		m := &nft.Own{Source: 1, Dest: 1, Key: nftables.TypeMark, Data: f.addr()}
		for i, a := range bs {
			m.Elems = append(m.Elems, nftables.SetElement{Key: u32(uint32(i)), Val: a.AsSlice()})
		}
		x = nft.Of(
			&expr.Numgen{Register: 1, Modulus: uint32(len(bs)), Type: unix.NFT_NG_INCREMENTAL},
			m,
			&expr.Immediate{Register: 2, Data: []byte{byte(o.Target >> 8), byte(o.Target)}},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.nft()), RegAddrMin: 1, RegProtoMin: 2},
		)
	}
	x = r(nft.Of(extra...), x)
	x.Comment = "local " + nft.Digest(f.nft(), x.Exprs...) + " draining " + o.Draining
	if pending {
		x.Comment += " and resetting"
	}
	return x
}

// ---- writing ----

// Apply implements ingress.Dataplane.
func (d *Dataplane) Apply(ctx context.Context, rop reconcile.Op) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	op, ok := rop.(ingress.Op)
	if !ok {
		return fmt.Errorf("operation %s is not an ingress operation", rop)
	}
	if op.Verb == ingress.Refuse {
		return heldError(op.Target)
	}
	netns := ingress.NetnsOf(op.Target)
	err := d.do(netns, func() error {
		if len(op.More) > 0 && d.many(op) == nil {
			return nil
		}
		var errs []error
		for _, o := range op.Each() {
			if op.Verb == ingress.Delete {
				errs = append(errs, d.del(o))
			} else {
				errs = append(errs, d.put(o))
			}
		}
		return errors.Join(errs...)
	})
	if errors.Is(err, fs.ErrNotExist) && op.Verb == ingress.Delete || op.Verb == ingress.Delete && nl.Absent(err) {
		return nil
	}
	return err
}

// many does in a few transactions, and one look at the connections, what would
// take one of each for every object.
func (d *Dataplane) many(op ingress.Op) error {
	var ports []ingress.Port
	var there, gone []elem
	table, f := d.table, famOf(op.Target)
	for _, o := range op.Each() {
		switch o := o.(type) {
		case ingress.Port:
			ports = append(ports, o)
			el, nat := portElems(o)
			switch {
			case op.Verb == ingress.Delete:
				el.val = []byte{}
				gone = append(gone, el, nat)
			case o.NAT:
				there = append(there, nat, el)
			default:
				there, gone = append(there, el), append(gone, nat)
			}
		case ingress.Entry:
			table = ingress.NetnsTable
			el := entryElem(o)
			if op.Verb == ingress.Delete {
				gone = append(gone, el)
			} else {
				there = append(there, el)
			}
		default:
			return fmt.Errorf("%s can't be changed in a batch", o)
		}
	}
	for es := range slices.Chunk(there, batch) {
		if err := f.put(table, es...); err != nil {
			return err
		}
	}
	for es := range slices.Chunk(gone, batch) {
		if err := f.remove(table, es...); err != nil {
			return err
		}
	}
	if op.Verb == ingress.Delete {
		return dropPort(ports...)
	}
	return d.dropUntranslated(ports...)
}

// batch is how many elements share a transaction: all are answered at once.
const batch = 500

func entryElem(o ingress.Entry) elem {
	return elem{set: setPublished, key: key(o.To.Addr(), o.Protocol, o.To.Port())}
}

func keptElem(o ingress.Kept) elem {
	return elem{set: setKept, key: key(o.Addr, o.Protocol, o.Published)}
}

func (d *Dataplane) put(o ingress.Object) error {
	switch o := o.(type) {
	case ingress.HostTable:
		if err := setTimeout(); err != nil {
			return err
		}
		o.Fault = ""
		err := hostRules(o).Write()
		if o.Floating && errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("floating addresses need the kernel modules nft_dup_ipv4, nft_dup_ipv6 and nft_limit: %w", err)
		}
		return err
	case ingress.Localnet:
		var err error
		for key, value := range linkSettings(o.Dev) {
			err = cmp.Or(err, nl.SetSysctl(key, value))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("device %s does not exist yet", o.Dev)
		}
		return err
	case ingress.Steering:
		return famOf(o).putSteering()
	case ingress.Route:
		return putRoute(d.cfg.Instance, o)
	case ingress.Private:
		return famOf(o).put(d.table, elem{set: setPrivate, key: o.Addr.AsSlice()})
	case ingress.Kept:
		if err := famOf(o).put(d.table, keptElem(o)); err != nil {
			return err
		}
		return dropKept(o, true)
	case ingress.Port:
		el, nat := portElems(o)
		f := famOf(o)
		var err error
		if o.NAT {
			err = f.put(d.table, nat, el)
		} else {
			err = errors.Join(f.put(d.table, el), f.remove(d.table, nat))
		}
		if err != nil {
			return err
		}
		return d.dropUntranslated(o)
	case ingress.Table:
		return netnsRules(o).Write()
	case ingress.Node:
		if err := famOf(o).put(ingress.NetnsTable, nodeElems(o)...); err != nil {
			return err
		}
		return putNode(o)
	case ingress.Entry:
		return famOf(o).put(ingress.NetnsTable, entryElem(o))
	case ingress.Local:
		return putLocal(o)
	case ingress.SourcePorts:
		return d.putSourcePorts(o)
	case ingress.Floating:
		return d.putFloating(o)
	case ingress.Relay:
		d.noRelay = false
		return putRelay(d.cfg.Instance, o)
	case ingress.Hop:
		return putHop(o)
	case ingress.Alias:
		return famOf(o).put(d.table, aliasElem(o))
	case ingress.Exit:
		return famOf(o).put(ingress.NetnsTable, exitElems(o)...)
	case ingress.Direct:
		return famOf(o).put(ingress.NetnsTable, directElem(o))
	case ingress.Bound:
		return d.putBound(o)
	}
	return fmt.Errorf("%s can't be created", o)
}

func (d *Dataplane) del(o ingress.Object) error {
	switch o := o.(type) {
	case ingress.HostTable:
		return famOf(o).delTable(d.table)
	case ingress.Localnet:
		return nl.SetSysctl(localnetKey(o.Dev), "0")
	case ingress.Steering:
		return famOf(o).delSteering()
	case ingress.Route:
		return delRoute(o)
	case ingress.Private:
		if err := d.dropSpared(o.Addr); err != nil {
			return err
		}
		return famOf(o).remove(d.table, elem{set: setPrivate, key: o.Addr.AsSlice()})
	case ingress.Kept:
		if err := famOf(o).remove(d.table, keptElem(o)); err != nil {
			return err
		}
		return dropKept(o, false)
	case ingress.Port:
		el, nat := portElems(o)
		el.val = []byte{}
		if err := famOf(o).remove(d.table, el, nat); err != nil {
			return err
		}
		return dropPort(o)
	case ingress.Table:
		return famOf(o).delTable(ingress.NetnsTable)
	case ingress.Node:
		es := nodeElems(o)
		return errors.Join(d.resetEntered(o), delNode(o), famOf(o).remove(ingress.NetnsTable, es...))
	case ingress.Entry:
		return famOf(o).remove(ingress.NetnsTable, entryElem(o))
	case ingress.Local:
		return delLocal(o)
	case ingress.SourcePorts:
		return d.delSourcePorts(o)
	case ingress.Floating:
		return d.delFloating(o)
	case ingress.Relay:
		return delRelay()
	case ingress.Hop:
		return delHop(o)
	case ingress.Alias:
		return famOf(o).remove(d.table, aliasElem(o))
	case ingress.Exit:
		return famOf(o).remove(ingress.NetnsTable, exitElems(o)...)
	case ingress.Direct:
		return famOf(o).remove(ingress.NetnsTable, directElem(o))
	case ingress.Bound:
		return d.delBound(o)
	}
	return fmt.Errorf("%s can't be deleted", o)
}

func localnetKey(dev string) string { return "net.ipv4.conf." + dev + ".route_localnet" }

// minEstablished is the least idle time of a TCP connection, in seconds: the
// first keepalive comes after 7200 s (tcp_keepalive_time, tcp(7)), and nine more
// 75 s apart. The kernel's own default is five days.
const (
	minEstablished = 7200 + 10*75
	timeoutKey     = "net.netfilter.nf_conntrack_tcp_timeout_established"
)

// timeoutFault says when connections of published ports would be forgotten
// before their keepalive. Where nothing is tracked yet, the setting may not exist.
func timeoutFault() string {
	v, err := nl.Sysctl(timeoutKey)
	if n, aerr := strconv.Atoi(v); err == nil && aerr == nil && n < minEstablished {
		return "sysctl " + timeoutKey + " is " + v
	}
	return ""
}

func setTimeout() error {
	if timeoutFault() == "" {
		return nil
	}
	return nl.SetSysctl(timeoutKey, strconv.Itoa(minEstablished))
}

// putLocal writes a balancer's chain, and resets what is connected to tasks
// that it has no more. If that is cut short, the comment tells.
func putLocal(o ingress.Local) error {
	o.Fault = ""
	if err := writeLocal(o, true); err != nil {
		return err
	}
	keep := map[netip.Addr]bool{}
	for _, a := range append(ingress.Addrs(o.Backends), ingress.Addrs(o.Draining)...) {
		keep[a] = true
	}
	if err := dropLocal(o, keep); err != nil {
		return err
	}
	return writeLocal(o, false)
}

func writeLocal(o ingress.Local, pending bool) error {
	ch, f := localChain(o), famOf(o)
	old, err := nft.Handles(f.nft(), ingress.NetnsTable, ch)
	if err != nil {
		return err
	}
	t := nft.Begin(f.nft(), ingress.NetnsTable)
	t.AddChain(nft.Chain{Name: ch})
	t.InsertRule(ch, localRule(o, pending))
	if err := t.Commit(); err != nil {
		return fmt.Errorf("write chain %s: %w", ch, err)
	}
	if err := f.put(ingress.NetnsTable, elem{set: mapLocal, key: key(netip.Addr{}, o.Protocol, o.Slot), chain: ch}); err != nil || len(old) == 0 {
		return err
	}
	// Only now, so that no connection finds neither: see nft.Handles.
	nft.Grace()
	t = nft.Begin(f.nft(), ingress.NetnsTable)
	for _, h := range old {
		t.DelRule(ch, h)
	}
	if err := t.Commit(); err != nil {
		return fmt.Errorf("delete the old rules of chain %s: %w", ch, err)
	}
	return nil
}

func delLocal(o ingress.Local) error {
	ch, f := localChain(o), famOf(o)
	if err := f.remove(ingress.NetnsTable, elem{set: mapLocal, key: key(netip.Addr{}, o.Protocol, o.Slot), chain: ch}); err != nil {
		return err
	}
	if err := dropLocal(o, nil); err != nil {
		return err
	}
	t := nft.Begin(f.nft(), ingress.NetnsTable)
	t.AddTable()
	t.AddChain(nft.Chain{Name: ch}) // so that deleting it succeeds
	t.FlushChain(ch)
	t.DelChain(ch)
	if err := t.Commit(); err != nil {
		return fmt.Errorf("delete chain %s: %w", ch, err)
	}
	return nil
}

// ---- the whole ----

// Cleanup removes everything of the Dataplane's instance from the host's namespace. What is
// in overlay namespaces goes with them: see vxlan.Cleanup.
func (d *Dataplane) Cleanup() error {
	d.Close()
	return d.do("", func() error {
		err := errors.Join(fam(false).delTable(d.table), fam(true).delTable(d.table), delRoutes(d.cfg.Instance))
		if othersRelay(d.cfg.Instance) {
			return err
		}
		return errors.Join(err, delDeliveries(), delRelay())
	})
}

// Probe tells whether this kernel can carry the data path, by building it in a
// namespace of its own that ends with the call. The error names what is missing.
func Probe() error {
	return nl.DoNew(probe)
}

func probe() error {
	if err := hostRules(ingress.HostTable{Name: "shoal-ingress-probe"}).Write(); err != nil {
		return fmt.Errorf("kernel lacks nftables address translation for published ports (nft_fib_ipv4, nft_ct, nft_nat, nft_masq and nft_reject modules): %w", err)
	}
	t := ingress.Table{Subnets: "10.0.0.0/24", Out: netip.MustParseAddr("169.254.176.1")}
	if err := netnsRules(t).Write(); err != nil {
		return fmt.Errorf("kernel lacks nftables marks and zones for published ports (nft_ct and CONFIG_NF_CONNTRACK_MARK, CONFIG_NF_CONNTRACK_ZONES): %w", err)
	}
	if err := writeLocal(ingress.Local{Protocol: spec.TCP, Slot: 1, Target: 1, Backends: "10.0.0.2"}, false); err != nil {
		return fmt.Errorf("kernel lacks nftables number generators (nft_numgen module): %w", err)
	}
	return nil
}

// heldError returns the error for a port that another program holds.
func heldError(o ingress.Object) error {
	h, _ := o.(ingress.Holder)
	c := cause.AtPort(cause.PortHeld, h.Published, h.Protocol)
	if at := cmp.Or(h.At, h.Addr); at.IsValid() {
		c = cause.With(c, cause.Address, at.String())
	} else if h.V6 {
		c = cause.With(c, cause.Address, "::")
	}
	return cause.Wrap(c, fmt.Errorf("%s on this node: stop that program, or publish another port", o))
}
