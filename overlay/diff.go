package overlay

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// Verb of an operation.
type Verb string

// Verbs.
const (
	Put    Verb = "put"    // make Object, or mend it
	Delete Verb = "delete" // remove Object, as it was observed
	Report Verb = "report" // tell of Object: nothing is to be done
)

// Op is one operation. It implements reconcile.Op.
type Op struct {
	Verb   Verb
	Target Object
	// Have is the object of the same key that was observed, or nil.
	Have Object
	// Replace (of a device): what is there can't be mended and must go first.
	Replace bool

	owner objects.Owner
}

var _ reconcile.Op = Op{}

// Owner implements reconcile.Owned.
func (o Op) Owner() objects.Owner { return o.owner }

// Object implements reconcile.Op: "network NAME: …", "task NAME: …" or
// "node: …".
func (o Op) Object() string { return o.owner.String() + ": " + o.Target.label() }

// Remark implements reconcile.Remarker.
func (o Op) Remark() string {
	if o.Verb != Report {
		return ""
	}
	where := "this node"
	if ns := o.Target.place(); ns != "" {
		where = "namespace " + ns
	}
	return where + ": " + o.Target.String()
}

// String implements reconcile.Op.
func (o Op) String() string {
	s := o.owner.String() + ": " + string(o.Verb) + " " + o.Target.String()
	if o.Replace {
		s += ", replacing " + o.Have.String()
	}
	return s
}

// Resolve fills in the MTU of devices that want it to follow the underlay's,
// from the underlay's MTU that was observed. If no link has the underlay's
// address, they keep the MTU they have, or get that of an Ethernet underlay.
func (s State) Resolve(have State) State {
	under := s.UnderlayMTU
	if under == 0 {
		under = have.UnderlayMTU
	}
	out := s.Clone()
	for k, o := range s.All() {
		auto := func(m, less *int, had int) {
			over := s.Overhead + *less
			*less = 0
			switch {
			case *m != 0:
			case under != 0:
				*m = max(under-over, s.leastMTU(o.place()))
			case had != 0:
				*m = had
			default:
				*m = 1500 - over
			}
		}
		switch o := o.(type) {
		case VXLAN:
			hv, _ := have.Get(k).(VXLAN)
			auto(&o.MTU, &o.Less, hv.MTU)
			out.Add(o)
		case Egress:
			he, _ := have.Get(k).(Egress)
			auto(&o.MTU, &o.Less, he.MTU)
			out.Add(o)
		case Port:
			hp, _ := have.Get(k).(Port)
			auto(&o.MTU, &o.Less, hp.MTU)
			out.Add(o)
		case WireGuard:
			hw, _ := have.Get(k).(WireGuard)
			if auto(&o.MTU, &o.Less, hw.MTU); o.Addr6.IsValid() { // WireGuard's own packets are fragmented then
				o.MTU = spec.Network{Subnets: []netip.Prefix{o.Addr6}}.DeviceMTU(o.MTU)
			}
			out.Add(o)
		case Members:
			if had, ok := have.Get(k).(Members); ok && !s.Complete {
				out.Add(o.keeping(had))
			}
		case Secrecy:
			if had, ok := have.Get(k).(Secrecy); ok && !s.Complete {
				out.Add(o.keeping(had))
			}
		}
	}
	return out
}

// leastMTU returns the MTU that the devices of a namespace need: Linux takes IPv6 off those with less than 1280.
func (s State) leastMTU(netns string) int {
	filter, _ := s.Get(Filter{Netns: netns}.Key()).(Filter)
	return spec.Network{Subnets: ParsePrefixes(filter.Subnets)}.DeviceMTU(0)
}

// replaces tells whether have can't be mended to become want.
func replaces(want, have Object) bool {
	switch w := want.(type) {
	case VXLAN:
		h, ok := have.(VXLAN)
		return !ok || h.Broken || !h.Becomes(w) || h.Network != w.Network
	case Egress:
		h, ok := have.(Egress)
		return !ok || h.Broken || h.Netns != w.Netns || h.Network != w.Network
	case Port:
		h, ok := have.(Port)
		return !ok || h.Broken || h.TaskNetns != w.TaskNetns || h.Eth != w.Eth || h.Task != w.Task || h.Network != w.Network
	case WireGuard:
		h, ok := have.(WireGuard)
		return !ok || h.Broken || h.Generation != w.Generation
	}
	return false
}

// Diff returns the operations that take have to want, in the order to apply
// them: first what is to be made or mended, in the order in which one needs the
// other, then what is to go, in the reverse order. Nothing goes while want is
// not complete. The time is always zero: nothing here waits for a moment.
//
// Where a task's namespace is absent, that alone is reported, not everything
// that would be in it.
func Diff(want, have State, _ time.Time) ([]reconcile.Op, time.Time) {
	return diff(want.Resolve(have), have), time.Time{}
}

// diff is Diff of a want that is resolved.
func diff(want, have State) []reconcile.Op {
	lost := map[[2]string]bool{}    // devices that are made anew, with all they carry
	absent := map[string]bool{}     // task namespaces
	unwired := map[[2]string]bool{} // devices of tasks without a namespace
	for k, w := range want.All() {
		switch w.(type) {
		case Sandbox:
			if have.Get(k) == nil {
				absent[w.place()] = true
			}
		case VXLAN, Egress, Port, WireGuard:
			// Of a device that is absent one end may still have been there to be
			// seen: the kernel takes the pairs of a deleted namespace apart in its
			// own time.
			if h := have.Get(k); h == nil || replaces(w, h) {
				for _, d := range Devices(w) {
					lost[d] = true
				}
				if h != nil {
					for _, d := range Devices(h) {
						lost[d] = true
					}
				}
			}
		}
	}
	if len(absent) > 0 {
		for _, w := range want.All() {
			if p, ok := w.(Port); ok && absent[p.TaskNetns] {
				unwired[[2]string{p.Netns, p.Dev}] = true
			}
		}
	}

	var put, del, tell []Object
	found := 0 // of have's objects, those that are wanted
	for _, h := range have.All() {
		if _, ok := h.(Remark); ok {
			tell = append(tell, h)
		}
	}
	for k, w := range want.All() {
		if _, ok := w.(Sandbox); !ok && absent[w.place()] {
			continue
		}
		if dev, ok := k.(deviceKey); ok && unwired[[2]string{dev.netns, dev.dev}] || unwired[[2]string{w.place(), w.device()}] {
			continue
		}
		h := have.Get(k)
		if h != nil {
			found++
		}
		if h == nil || h != w || lost[[2]string{w.place(), w.device()}] {
			put = append(put, w)
		}
	}
	if want.Complete && found < have.Len() {
		gone := map[[2]string]bool{}
		for k, h := range have.All() {
			if want.Get(k) == nil {
				for _, d := range Devices(h) {
					gone[d] = true
				}
			}
		}
		for k, h := range have.All() {
			if want.Get(k) == nil && !gone[[2]string{h.place(), h.device()}] {
				switch h.(type) {
				case Sandbox: // the runtime's
					continue
				case Remark:
					continue
				}
				del = append(del, h)
			}
		}
	}
	making.Sort(put)
	making.Sort(del)
	making.Sort(tell)
	slices.Reverse(del)

	ops := make([]reconcile.Op, 0, len(put)+len(del))
	for _, o := range put {
		op := Op{Verb: Put, Target: o, Have: have.Get(o.Key()), owner: want.owner(o)}
		if lost[[2]string{o.place(), o.device()}] {
			op.Have = nil
		}
		op.Replace = op.Have != nil && replaces(o, op.Have)
		ops = append(ops, op)
	}
	for _, o := range del {
		ops = append(ops, Op{Verb: Delete, Target: o, Have: o, owner: want.owner(o)})
	}
	for _, o := range tell {
		ops = append(ops, Op{Verb: Report, Target: o, Have: o, owner: want.owner(o)})
	}
	return ops
}

// owner tells whose object o is.
func (s State) owner(o Object) objects.Owner {
	dev := o.device()
	switch o := o.(type) {
	case Port:
		dev = o.Dev
	case Guard:
		dev = o.Dev
	}
	if n, ok := s.PortOwners[dev]; ok {
		return n
	}
	if n, ok := s.Owners[o.place()]; ok {
		return n
	}
	// Of what is not wanted any more only the namespace's name is known, or the ID.
	switch o := o.(type) {
	case Namespace:
		return objects.Owner{Kind: objects.Network, ID: o.Network, Name: o.Netns}
	case Egress:
		return objects.Owner{Kind: objects.Network, ID: o.Network, Name: o.Network}
	}
	if p := o.place(); p != "" {
		return objects.Owner{Kind: objects.Network, Name: strings.TrimSpace(p)}
	}
	return objects.Owner{Kind: objects.Node}
}
