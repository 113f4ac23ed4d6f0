package vxlan

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/overlay"
)

// place is what was last read of one namespace.
type place struct {
	snap
	stamps map[string]nl.Stamp // by nftables table
	due    time.Time           // when all is read again, noticed or not
	valid  bool                // stamps mean something
	again  nl.Kind             // to be read whatever the stamps say
	named  map[string]bool     // devices to be read whatever the stamps say
	fresh  bool                // some of it was read just now, or of settings is another than before
	told   struct {            // what was made of it last; see report
		of      *wants
		objects []overlay.Object
	}

	v6     bool // neighs and routes are of both families
	ours   bool // neighs and routes were read at all
	neighs [][]netlink.Neigh
	fdb    []netlink.Neigh
	routes []nl.Route // of all tables, but for those of far and of virtual IPs
	far    farRoutes
	vips   int // how many there were; addrs has only those without their route
	// linked are the addresses whose connected route is there.
	linked map[overlay.Addr]bool

	holds  map[overlay.Sysctl]bool
	files  map[string]*os.File // of sysctls, by their names
	filter struct {
		of           overlay.Filter
		is           *overlay.Filter // nil: absent
		whole, parts []guard
	}
	redirect struct {
		of overlay.Redirect
		is *overlay.Redirect
	}
	// See stray.go.
	rules   []netlink.Rule
	lacking map[netip.Addr]time.Time // IPv6 addresses without their entry there, since when
	ruled   []int                    // families that have rules
	qdiscs  []netlink.Qdisc
	alien   []nft.TableName // nftables tables that are not Shoal's
	odd     oddities
	// Of the host's namespace only.
	unforwarded []string
	forwarding  *overlay.Forwarding
	router6     *overlay.Router6
	members     struct {
		of overlay.Members
		is *overlay.Members
	}
}

// forgetPlace forgets what was read of a namespace.
func (d *Dataplane) forgetPlace(ns string) {
	if p := d.places[ns]; p != nil {
		p.closeFiles()
		p.far.replace(&d.far, ns, nil)
		delete(d.places, ns)
	}
}

func (p *place) closeFiles() {
	for _, f := range p.files {
		f.Close()
	}
	clear(p.files)
}

// readAgain notes what is to be read again after an operation. The kernel tells of
// an IPv6 address that was added some time later, by a workqueue
// (addrconf_dad_work in net/ipv6/addrconf.c).
func (d *Dataplane) readAgain(o overlay.Object) {
	again := func(ns, dev string) {
		if p := d.places[ns]; p != nil {
			p.named[dev] = true
		}
	}
	if a, ok := o.(overlay.Addr); ok {
		again(a.Netns, a.Dev)
	}
	for _, dev := range overlay.Devices(o) {
		again(dev[0], dev[1])
	}
}

// sweepPeriod is how long what was read of the host's routes counts without a notice.
const sweepPeriod = 20 * time.Second

// placeCost is how many routes take as long to read as a task's namespace.
const placeCost = 200

// tables are the nftables tables that are read in a namespace.
func (d *Dataplane) tables(w *wants) []string {
	switch {
	case w.ns == "":
		return []string{overlay.HostTable(d.cfg.Instance), overlay.HostTable6(d.cfg.Instance), overlay.MembersTable(d.cfg.Instance)}
	case w.network != "":
		return []string{overlay.FilterTable}
	}
	return []string{overlay.TaskTable}
}

// read brings what is known of a namespace up to date.
func (d *Dataplane) read(w *wants, now time.Time) (*place, error) {
	p := d.places[w.ns]
	if p == nil {
		p = &place{holds: map[overlay.Sysctl]bool{}, files: map[string]*os.File{}, linked: map[overlay.Addr]bool{},
			named: map[string]bool{}}
		d.places[w.ns] = p
	}
	changed, tables := nl.AllKinds, map[string]bool{}
	stamps, valid, alien := map[string]nl.Stamp{}, true, false
	var events []nl.Event
	logged := false
	for _, t := range d.tables(w) {
		s, ok := d.cfg.Notices.Heard(d.real(w.ns), t)
		stamps[t], valid = s, valid && ok
		alien = alien || !ok || !p.valid || !now.Before(p.due) || s.Others(p.stamps[t])
		tables[t] = true
		if ok && p.valid && now.Before(p.due) {
			changed = s.Since(p.stamps[t])
			tables[t] = s.Table(p.stamps[t])
			events, logged = s.Events(p.stamps[t])
		}
	}
	sweep := changed == nl.AllKinds && !logged
	if sweep {
		p.closeFiles() // the name may be another namespace's by now
	}
	p.valid, p.fresh = false, false // until all has gone well
	ours := w.network != "" || w.task != ""
	if ours && !p.ours || w.v6 && !p.v6 {
		p.again |= nl.Routes | nl.Neighs | nl.Policies
	}
	var only *devices
	if logged && p.again == 0 && w.network != "" {
		only = p.follow(&d.far, w, events)
	}
	if changed |= p.again; len(p.named) > 0 {
		changed |= nl.Links
	}
	err := d.readRoute(w, p, changed, only, stamps[overlay.FilterTable])
	if clear(p.named); err != nil {
		return nil, err
	}
	if sweep {
		p.due = nl.NextSweep(now, p.vips+len(p.far.keys)+placeCost*len(d.places))
	}
	if err := d.readInside(w, p, tables, alien && ours && !w.foreign, changed); err != nil {
		return nil, err
	}
	p.stamps, p.valid = stamps, valid
	return p, nil
}

// readRoute reads what rtnetlink tells. What goes with a device goes without a
// notice of its own, and so do routes with their source address. If only isn't nil, links, addresses and routes are
// read of these devices alone. stamp is from before the reading.
func (d *Dataplane) readRoute(w *wants, p *place, changed nl.Kind, only *devices, stamp nl.Stamp) error {
	where, ours := cmp.Or(w.ns, "the host"), w.network != "" || w.task != ""
	p.again = 0
	if changed&nl.Links != 0 {
		changed |= nl.Addrs | nl.Neighs
	}
	if only != nil && !only.changed {
		changed &^= nl.Addrs | nl.Routes // of other nodes' endpoints, or of virtual IPs
	} else if changed&(nl.Addrs|nl.Routes) != 0 {
		changed |= nl.Addrs | nl.Routes
		clear(p.linked)
	}
	var links []overlay.Addr // to be looked up
	for _, o := range w.objects {
		if a, ok := o.(overlay.Addr); ok && hasLink(a) {
			if _, known := p.linked[a]; !known {
				links = append(links, a)
			}
		}
	}
	if changed&(nl.Links|nl.Addrs|nl.Routes|nl.Neighs|nl.Policies|nl.Qdiscs) == 0 && len(links) == 0 {
		return nil
	}
	p.fresh = true
	s, err := d.dial(w.ns)
	if err != nil {
		return err
	}
	defer s.h.Close()
	if only != nil {
		err = d.readDevices(w, p, s, only)
	} else {
		err = d.readAll(w, p, s, changed, stamp)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", where, err)
	}
	for _, a := range links {
		if p.linked[a], err = s.connected(a, p.link(a.Dev)); err != nil {
			return fmt.Errorf("routes of %s: %w", where, err)
		}
	}
	if err := d.readStrays(w, p, s, changed); err != nil {
		return fmt.Errorf("%s: %w", where, err)
	}
	p.ours = ours
	if !ours {
		return nil
	}
	families := []int{unix.AF_INET}
	if w.v6 {
		families = append(families, unix.AF_INET6)
	}
	if changed&nl.Neighs != 0 {
		p.neighs, p.fdb = nil, nil
		for _, f := range families {
			list, err := nl.Dump(func() ([]netlink.Neigh, error) { return s.h.NeighList(0, f) })
			if err != nil {
				return fmt.Errorf("list neighbours of %s: %w", where, err)
			}
			p.neighs = append(p.neighs, list)
		}
		if vx := p.link(overlay.VXLANDev); w.network != "" && vx != nil && oursLink(vx) {
			if p.fdb, err = nl.Dump(func() ([]netlink.Neigh, error) { return s.h.NeighList(vx.Attrs().Index, unix.AF_BRIDGE) }); err != nil {
				return fmt.Errorf("list the forwarding entries of %s: %w", where, err)
			}
		}
	}
	p.v6 = w.v6
	return nil
}

// readInside reads what takes being in the namespace: sysctls that are not open
// yet, and nftables. Where all of it is known nobody goes there.
func (d *Dataplane) readInside(w *wants, p *place, tables map[string]bool, alien bool, changed nl.Kind) error {
	var work []func() error
	var shut []overlay.Sysctl
	if p.told.of != w {
		clear(p.holds)
	}
	open := map[string]bool{ipForward: w.ns == "", ipForward6: w.ns == "", closeWait: w.ns == ""} // the host's is readHost's
	for _, o := range w.objects {
		switch o := o.(type) {
		case overlay.Sysctl:
			open[o.Name] = true
			if v, ok := p.sysctl(o.Name); ok {
				was, known := p.holds[o]
				p.holds[o] = v == o.Value
				p.fresh = p.fresh || !known || was != p.holds[o]
			} else {
				shut = append(shut, o)
			}
		case overlay.Filter:
			if tables[overlay.FilterTable] || p.filter.of != o {
				work = append(work, func() (err error) {
					p.filter.of = o
					p.filter.is, p.filter.whole, p.filter.parts, err = readFilter(o)
					return err
				})
			}
		case overlay.Redirect:
			if tables[overlay.TaskTable] || p.redirect.of != o {
				work = append(work, func() (err error) {
					p.redirect.of = o
					p.redirect.is, err = observeRedirect(o)
					return err
				})
			}
		}
	}
	for name, f := range p.files {
		if !open[name] {
			f.Close()
			delete(p.files, name)
		}
	}
	if w.ns == "" {
		if tables[overlay.HostTable(d.cfg.Instance)] {
			work = append(work, func() (err error) {
				p.forwarding, err = d.readForwarding()
				return err
			})
		}
		if tables[overlay.HostTable6(d.cfg.Instance)] {
			work = append(work, func() (err error) {
				p.router6, err = d.readRouter6()
				return err
			})
		}
		if tables[overlay.MembersTable(d.cfg.Instance)] {
			p.members.of = overlay.Members{} // to be read by readHost
		}
	}
	if alien {
		work = append(work, func() (err error) {
			p.alien, err = readTables(w)
			return err
		})
	}
	unforwarded := w.ns == "" && changed&(nl.Netconf|nl.Links|nl.Addrs) != 0
	if len(work) == 0 && len(shut) == 0 && !unforwarded {
		return nil
	}
	p.fresh = true
	err := d.do(w.ns, func() error {
		if unforwarded {
			p.unforwarded = readUnforwarded(p)
		}
		for _, o := range shut {
			var err error
			if p.holds[o], err = p.openSysctl(o); err != nil {
				return err
			}
		}
		for _, fn := range work {
			if err := fn(); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		where := w.ns
		if where == "" {
			where = "the host"
		}
		return fmt.Errorf("%s: %w", where, err)
	}
	return err
}

// openSysctl reads a setting and keeps its file: what is opened in a namespace
// shows that one's settings wherever it is read (proc_sys_lookup in
// fs/proc/proc_sysctl.c). Within do.
func (p *place) openSysctl(o overlay.Sysctl) (bool, error) {
	if f, err := nl.OpenSysctl(o.Name); err == nil {
		p.files[o.Name] = f
		if v, ok := p.sysctl(o.Name); ok {
			return v == o.Value, nil
		}
	}
	return sysctlHolds(o)
}

// sysctl reads a setting through the file that is open. One whose device is gone
// can't be read any more (ENOENT), also when another of that name has come.
func (p *place) sysctl(name string) (string, bool) {
	f := p.files[name]
	if f == nil {
		return "", false
	}
	var b [64]byte
	n, _ := f.ReadAt(b[:], 0)
	if n == 0 || n == len(b) { // io.EOF comes with what there is
		f.Close()
		delete(p.files, name)
		return "", false
	}
	return strings.TrimSpace(string(b[:n])), true
}

// readHost brings what is known of the host's namespace alone up to date.
func (d *Dataplane) readHost(p *place, want overlay.Members) (*overlay.Forwarding, *overlay.Members, error) {
	if p.members.of != want {
		err := d.do("", func() (err error) {
			p.members.is, err = observeMembers(want)
			return err
		})
		if err != nil {
			return nil, nil, err
		}
		p.members.of = want
	}
	if p.forwarding == nil {
		return nil, p.members.is, nil
	}
	forwarding := *p.forwarding
	v, err := d.hostSetting(p, ipForward)
	if err != nil {
		return nil, nil, err
	}
	if v != "1" {
		forwarding.Fault = ipForward + " is " + v
	}
	if v, err := d.hostSetting(p, closeWait); err == nil && tooShort(v) {
		forwarding.Fault = closeWait + " is " + v
	}
	return &forwarding, p.members.is, nil
}

// owner is whose a namespace is that nobody wants.
type owner struct {
	stamp   nl.Stamp
	network string
	ours    bool
}

// ownerOf is whoseNamespace, asked again only after a notice.
func (d *Dataplane) ownerOf(ns string) (network string, ours bool, err error) {
	s, ok := d.cfg.Notices.At(ns, "")
	if o, known := d.unwanted[ns]; ok && known && s.Since(o.stamp)&nl.Links == 0 {
		return o.network, o.ours, nil
	}
	network, ours, err = d.whoseNamespace(ns)
	delete(d.unwanted, ns)
	if err == nil && ok {
		d.unwanted[ns] = owner{s, network, ours}
	}
	return network, ours, err
}

// keepOwners forgets whose the namespaces are that are not listed.
func (d *Dataplane) keepOwners(names []string) {
	for ns := range d.unwanted {
		if !slices.Contains(names, ns) {
			delete(d.unwanted, ns)
		}
	}
}
