package nft

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
)

// sortedWant is what is wanted, in the forms that each pass needs.
type sortedWant struct {
	places map[string]*ingress.State // by namespace, without the objects that each port has
	ports  []ingress.Port            // that no program of the host may have
}

func sortWant(want ingress.State) sortedWant {
	out := sortedWant{places: map[string]*ingress.State{"": {}}}
	for _, w := range want.Ways {
		out.places[w.Netns] = &ingress.State{}
	}
	want.Each(func(o ingress.Object) {
		switch o := o.(type) {
		case ingress.Private, ingress.Entry, ingress.Route, ingress.Steering:
		case ingress.Port:
			if !want.Lent(o) {
				out.ports = append(out.ports, o)
			}
		default:
			if p := out.places[ingress.NetnsOf(o)]; p != nil {
				p.Add(o)
			}
		}
	})
	// Not all may be reserved: the same ones in each pass.
	slices.SortFunc(out.ports, func(a, b ingress.Port) int {
		if a.Published != b.Published {
			return cmp.Compare(a.Published, b.Published)
		}
		return cmp.Or(strings.Compare(a.Protocol, b.Protocol), a.Addr.Compare(b.Addr), a.To.Compare(b.To))
	})
	return out
}

// reading is what was last read of a namespace's table and routes, and of what.
type reading struct {
	stamp   nl.Stamp
	due     time.Time // when it is read again, noticed or not
	want    ingress.State
	have    ingress.State
	checked []ingress.Object // of have, those with parts that each pass reads
}

// sweepPeriod is how long the host's addresses count without a notice.
const sweepPeriod = 20 * time.Second

// observation is what one pass has found.
type observation struct {
	readings []*reading
	live     ingress.State // what it has read itself; that replaces the readings' objects
	all      ingress.State
}

func (o *observation) add(r *reading) {
	o.readings = append(o.readings, r)
	for _, x := range r.checked {
		o.live.Add(x)
	}
}

// join sets all. That shares its objects with want if they are equal, which makes the diff trivial.
func (o *observation) join(want ingress.State, last observation) {
	if slices.Equal(o.readings, last.readings) && o.live.Equal(last.live) {
		o.all = last.all
		return
	}
	o.all.Set = objects.Sized[ingress.Object](want.Len())
	for _, r := range o.readings {
		o.all.AddAll(r.have.Set)
	}
	if o.all.AddAll(o.live.Set); o.all.Equal(want) {
		o.all.Set = want.Set
	}
}

// reread calls read, or gives what it gave last while no notice came of the table, nor of
// our routes in a network's namespace, and want is the same. If only ports have changed, it looks those up.
func (d *Dataplane) reread(netns string, want ingress.State, seen *observation, read func(have *ingress.State) error) error {
	stamp, ok := d.cfg.Notices.At(cmp.Or(netns, d.cfg.HostNetns), d.tableOf(netns))
	r, now := d.read[netns], time.Now()
	delete(d.read, netns)
	var ports map[portElem]bool
	valid := ok && r != nil && now.Before(r.due) && (netns == "" || !rerouted(stamp, r.stamp)) && r.want.Equal(want)
	if valid {
		ports, valid = d.changedPorts(netns, r, stamp)
	}
	if !valid {
		r = &reading{}
		if err := read(&r.have); err != nil {
			return err
		}
		r.due = nl.NextSweep(now, r.have.Len())
		r.have.Each(func(o ingress.Object) {
			switch o.(type) {
			case ingress.HostTable, ingress.Floating, ingress.Bound:
				r.checked = append(r.checked, o)
			}
		})
	} else if len(ports) > 0 {
		r = &reading{due: r.due, have: r.have, checked: r.checked} // a new one, so that join sees a change
		if err := d.do(netns, func() error { return d.lookUpPorts(netns, ports, &r.have) }); err != nil {
			return err
		}
	}
	if ok {
		d.read[netns] = r
	}
	r.stamp, r.want = stamp, want
	seen.add(r)
	return nil
}

// rereadRoutes adds the host's routes to VIPs. It reads them again when the host's routes, rules or devices have changed.
func (d *Dataplane) rereadRoutes(want ingress.State, seen *observation) error {
	stamp, ok := d.cfg.Notices.At(d.cfg.HostNetns, "")
	r, now := d.routes, time.Now()
	expired := !ok || r == nil || now.After(r.due)
	if expired || stamp.Since(r.stamp)&(nl.Links|nl.Addrs|nl.Routes|nl.Policies) != 0 || !slices.Equal(r.want.Ways, want.Ways) {
		d.routes, r = nil, &reading{stamp: stamp, want: ingress.State{Ways: want.Ways}}
		if err := observeRoutes(d.cfg.Instance, want, &r.have); err != nil {
			return err
		}
		d.routes, r.due = r, nl.NextSweep(now, r.have.Len())
	}
	seen.add(r)
	return nil
}
