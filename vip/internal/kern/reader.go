package kern

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sorted"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/vip"
)

// Reader observes for a data path. It keeps what it has read, and reads again only the virtual IPs that notices or
// operations have named.
type Reader struct {
	Notices *nl.Notices // nil: everything is read each time
	// Read reads into have the hairpins and the servers of a Scope, within the network's namespace.
	Read func(want vip.Network, s Scope, have *vip.Network) error
	// Settings returns what is wrong with a namespace's settings, of which the kernel sends no notice.
	Settings func(want vip.Network) string
	// Concerns returns the virtual IP that a notice of our table is about. That is the zero address for hairpins.
	// It returns false for anything else.
	Concerns func(nl.Event) (netip.Addr, bool)
	// Silent is set if servers can change without a notice. All of them are then read every second, or as often as
	// takes a twentieth of the time.
	Silent bool
	// Lost, if set, quickly reports whether the namespace lacks servers that were read. All are then read at once.
	Lost func(have vip.Network) (bool, error)

	read  map[string]*reading         // by namespace
	moved map[string]map[vip.Way]bool // by namespace: the lost backends whose UDP flows were moved
}

// reading is what was last read of a namespace.
type reading struct {
	stamp   nl.Stamp
	due     time.Time // when all is read again, noticed or not
	want    []vip.Server
	have    vip.Network // without what Settings says
	applied []netip.Addr
}

const (
	// maxScope is how many virtual IPs are read one by one at most.
	maxScope = 100
	// maxPostponed is how long a change may keep all from being read when that is due.
	maxPostponed = time.Second
	costShare    = 20
)

// Observe implements vip.Dataplane.
func (d *Reader) Observe(ctx context.Context, want vip.State) (vip.State, error) {
	var out vip.State
	known := map[string]bool{}
	for _, w := range want.Networks {
		if err := ctx.Err(); err != nil {
			return out, err
		}
		known[w.Namespace] = true
		h, err := d.observe(w)
		switch {
		case NoNamespace(w, err):
			h = vip.Network{ID: w.ID, Name: w.Name, Namespace: w.Namespace, Absent: true}
		case err != nil:
			return out, fmt.Errorf("network %s: %w", w.Name, err)
		default:
			h.Stranded = d.stranded(w, h)
		}
		out.Networks = append(out.Networks, h)
	}
	maps.DeleteFunc(d.read, func(ns string, _ *reading) bool { return !known[ns] })
	maps.DeleteFunc(d.moved, func(ns string, _ map[vip.Way]bool) bool { return !known[ns] })
	return out, nil
}

// NoNamespace tells a missing namespace from a missing file inside of it.
func NoNamespace(n vip.Network, err error) bool {
	if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	h, err := nl.Open(n.Namespace)
	if err == nil {
		h.Close()
	}
	return errors.Is(err, fs.ErrNotExist)
}

// Applying has the next Observe read what operations change.
func (d *Reader) Applying(ops ...reconcile.Op) {
	note := func(n vip.Network, a netip.Addr) {
		if r := d.read[n.Namespace]; r != nil {
			r.applied = append(r.applied, a)
		}
	}
	for _, op := range ops {
		switch op := op.(type) {
		case vip.SetServer:
			note(op.Network, op.Want.VIP)
		case vip.DelServer:
			note(op.Network, op.Have.VIP)
		case vip.SetNetwork:
			if !OnlyHairpins(op) {
				delete(d.read, op.Want.Namespace)
			}
		}
	}
}

// OnlyHairpins reports whether all but the hairpins was found to be as an operation wants it.
func OnlyHairpins(op vip.SetNetwork) bool { return op.Why == "" && len(op.Want.Servers) == 0 }

func (d *Reader) observe(w vip.Network) (vip.Network, error) {
	began := time.Now()
	stamp, noticed := d.Notices.At(w.Namespace, Table)
	r := d.read[w.Namespace]
	delete(d.read, w.Namespace)
	scope, stale := d.scope(w, r, stamp, began)
	have := vip.Network{ID: w.ID, Name: w.Name, Namespace: w.Namespace, Subnets: w.Subnets, Gateways: w.Gateways}
	var fault string
	err := nl.Do(w.Namespace, func() error {
		if fault = d.Settings(w); !stale {
			return nil
		}
		return d.Read(w, scope, &have)
	})
	switch shareBackends(have.Servers, w); {
	case err != nil:
		return have, err
	case scope == nil:
		r = &reading{due: nl.NextSweep(began, len(have.Servers))}
		if d.Silent {
			r.due = began.Add(costShare * time.Since(began))
		}
	case stale:
		have.Servers = replace(r.have.Servers, have.Servers, scope)
	default:
		have = r.have
	}
	if scope != nil && d.Lost != nil {
		var lost bool
		if err := nl.Do(w.Namespace, func() (err error) { lost, err = d.Lost(have); return err }); err != nil || lost {
			return d.observe(w) // without the last reading
		}
	}
	if r.stamp, r.want, r.have, r.applied = stamp, w.Servers, have, nil; noticed {
		if d.read == nil {
			d.read = map[string]*reading{}
		}
		d.read[w.Namespace] = r
	}
	if have.Fault == "" {
		have.Fault = fault
	}
	return have, nil
}

// scope returns what to read of a namespace, and whether that is anything.
func (d *Reader) scope(w vip.Network, r *reading, stamp nl.Stamp, now time.Time) (s Scope, stale bool) {
	if r == nil || !r.have.Is(w) || r.have.Fault != "" || d.Silent && len(r.have.Servers) <= maxScope {
		return nil, true
	}
	events, logged := stamp.Events(r.stamp)
	changes := !sorted.Same(w.Servers, r.want)
	if late := now.Sub(r.due); !logged || late >= maxPostponed || late >= 0 && !changes {
		return nil, true
	}
	s = Scope{}
	add := func(a netip.Addr) {
		if _, ok := s[a]; !ok {
			was, _ := r.have.Server(a)
			s[a] = was.Addressed
		}
	}
	for _, a := range r.applied {
		add(a)
	}
	for _, e := range events {
		switch {
		case e.Addr != nil && isVIP(w, *e.Addr):
			s[e.Addr.Addr()] = !e.Gone
		case e.Kind&(nl.Links|nl.Addrs) != 0 && e.Dev == nl.Loopback:
			return nil, true
		case e.Table == Table:
			a, ok := d.Concerns(e)
			if !ok {
				return nil, true
			} else if stale = true; a.IsValid() {
				add(a)
			}
		}
	}
	if d.Silent && changes { // an operation is to start from what is there now
		sorted.Pairs(w.Servers, r.want, byVIP, func(is, was *vip.Server) {
			if is == nil {
				add(was.VIP)
			} else if was == nil || is.Policy != was.Policy || !slices.Equal(is.Backends, was.Backends) || !slices.Equal(is.Lost, was.Lost) {
				add(is.VIP)
			}
		})
	}
	if len(s) > maxScope {
		return nil, true
	}
	return s, stale || len(s) > 0
}

// shareBackends gives servers that were just read the wanted lists of backends, where these are equal. Each later
// comparison can then skip them.
func shareBackends(read []vip.Server, want vip.Network) {
	for i := range read {
		if w, _ := want.Server(read[i].VIP); len(w.Backends) > 0 && slices.Equal(w.Backends, read[i].Backends) {
			read[i].Backends = w.Backends
		}
	}
}

func byVIP(a, b *vip.Server) int { return a.VIP.Compare(b.VIP) }

// replace returns servers with those of a Scope as they were read again.
func replace(servers, read []vip.Server, s Scope) []vip.Server {
	var old []vip.Server
	for a := range s {
		old = append(old, vip.Server{VIP: a})
	}
	read = slices.DeleteFunc(read, func(x vip.Server) bool {
		_, ok := s[x.VIP]
		return !ok
	})
	return sorted.Patch(servers, old, read, func(a, b vip.Server) int { return byVIP(&a, &b) })
}
