package overlay

import (
	"cmp"
	"maps"
	"slices"
)

// Handover is a task's namespace that the task owns (see spec.Handover).
type Handover struct {
	Serial uint64
	// Done lists the task's devices that were set up before, maybe by an earlier agent; see [Join].
	// "lo" stands for what belongs to no device.
	Done string
}

// ledger remembers which objects were set up in the namespaces that tasks own. The kernel can't tell
// an object that was never made from one that the task has removed.
type ledger map[string]*account // by namespace

// account is the ledger of one namespace.
type account struct {
	serial uint64
	wires  map[string]*wire // by the task's device, as in Handover.Done
}

// wire has the objects of one device of a task, and its veth pair.
type wire struct {
	given map[Object]bool
	whole bool // all that was wanted of it has been given once
}

const noDevice = "lo"

// where returns the task's namespace and device that an object would belong to.
func where(o Object) (netns, dev string) {
	if p, ok := o.(Port); ok {
		return p.TaskNetns, p.Eth
	}
	return o.place(), cmp.Or(o.device(), noDevice)
}

// wire returns the wire of an object; nil if that is in no namespace of the ledger.
func (l ledger) wire(o Object) *wire {
	netns, dev := where(o)
	if a := l[netns]; a != nil {
		return a.wires[dev]
	}
	return nil
}

// applied notes that an object was put. On a device that the task has had already, a new object gets one
// try: the task's own changes may be in its way for good.
func (l ledger) applied(op Op, err error) {
	w := l.wire(op.Target)
	if w == nil || op.Verb != Put {
		return
	}
	if _, port := op.Target.(Port); err == nil || w.whole && !port {
		w.give(op.Target)
	}
}

func (w *wire) give(o Object) {
	if p, ok := o.(Port); ok {
		o = p.identity()
	}
	w.given[o] = true
}

func (w *wire) gave(o Object) bool {
	if p, ok := o.(Port); ok {
		o = p.identity()
	}
	return w.given[o]
}

// identity is a port without what is changed in place.
func (o Port) identity() Port {
	o.MTU, o.Less = 0, 0
	return o
}

// forgive returns have as if no task had changed what it was given, nor added anything. want is resolved.
func (l ledger) forgive(want, have State) State {
	maps.DeleteFunc(l, func(netns string, a *account) bool { return want.Handovers[netns].Serial != a.serial })
	if len(want.Handovers) == 0 {
		return have
	}
	wanted := map[[2]string][]Object{} // by namespace and device
	outer := map[[2]string][]Object{}  // what is on the network's end of a port
	for _, o := range want.All() {
		netns, dev := where(o)
		if _, owned := want.Handovers[netns]; owned {
			wanted[[2]string{netns, dev}] = append(wanted[[2]string{netns, dev}], o)
		} else if _, port := want.PortOwners[dev]; port {
			outer[[2]string{netns, dev}] = append(outer[[2]string{netns, dev}], o)
		}
	}
	for netns, a := range l {
		maps.DeleteFunc(a.wires, func(dev string, _ *wire) bool { return wanted[[2]string{netns, dev}] == nil })
	}
	seen := have
	have = have.Clone()
	for at, objs := range wanted {
		if seen.Get(sandboxKey{at[0]}) == nil {
			continue // Diff says so
		}
		w := l.open(at[0], at[1], want.Handovers[at[0]], objs, seen)
		w.settle(objs, seen)
		for _, o := range objs {
			if p, ok := o.(Port); ok && w.gave(p) {
				forgivePort(&have, p, outer[[2]string{p.Netns, p.Dev}])
			} else if w.gave(o) {
				have.Add(o)
			}
		}
	}
	for k, o := range seen.All() {
		if _, owned := want.Handovers[o.place()]; owned && want.Get(k) == nil {
			if w := l.wire(o); w == nil || !w.gave(o) {
				have.Remove(k) // the task's own, though it looks like ours
			}
		}
	}
	return have
}

// open returns a wire. One that is new to the ledger may have been set up before.
func (l ledger) open(netns, dev string, h Handover, objs []Object, have State) *wire {
	if l[netns] == nil {
		l[netns] = &account{serial: h.Serial, wires: map[string]*wire{}}
	}
	w := l[netns].wires[dev]
	if w != nil {
		return w
	}
	w = &wire{given: map[Object]bool{}}
	l[netns].wires[dev] = w
	if slices.Contains(split(h.Done), dev) {
		for _, o := range objs {
			// A redirect of another form is from before the task owned its namespace.
			if r, ok := have.Get(o.Key()).(Redirect); !ok || r.Fault == "" {
				w.give(o)
			}
		}
	}
	return w
}

// settle brings a wire up to date with what is wanted and observed.
func (w *wire) settle(objs []Object, have State) {
	for _, o := range objs {
		// A pair that went with its network's namespace, or was never made, begins anew.
		if p, ok := o.(Port); ok && (have.Get(namespaceKey{p.Netns}) == nil || !w.gave(p) && have.Get(p.Key()) != o) {
			*w = wire{given: map[Object]bool{}}
			return
		}
	}
	whole := true
	for _, o := range objs {
		if have.Get(o.Key()) == o {
			w.give(o)
		}
		whole = whole && w.gave(o)
	}
	w.whole = w.whole || whole
	// What is wanted again after it was removed is set up again.
	maps.DeleteFunc(w.given, func(o Object, _ bool) bool {
		_, port := o.(Port)
		return !port && !slices.Contains(objs, o) && have.Get(o.Key()) != o
	})
}

// forgivePort leaves only the network's end of a port to be mended. If the task has deleted the pair,
// nothing is made of what would be on that end.
func forgivePort(have *State, p Port, outer []Object) {
	h, there := have.Get(p.Key()).(Port)
	if !there {
		for _, o := range outer {
			have.Add(o)
		}
	} else if mtu := cmp.Or(h.Outer.MTU, h.MTU); mtu != p.MTU || h.Outer.Fault != "" {
		p.Outer = End{MTU: mtu, Fault: h.Outer.Fault, Alone: true}
	}
	have.Add(p)
}
