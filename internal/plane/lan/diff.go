package lan

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
)

// Times of probes. RFC 5227 takes seconds, which a replica that moves doesn't have.
const (
	probes     = 3
	probeEvery = 100 * time.Millisecond
	probeAgain = time.Second     // after an answer
	probeValid = 2 * time.Second // how long silence counts
)

// LinkPatience is how long a parent may be without a link before its tasks' devices are switched off. The managers
// give an address to another task only later.
const LinkPatience = 2 * time.Second

// State is what a pass has read, and what the Target remembers.
type State struct {
	Host   Host
	Links  map[Place]Link
	Gone   []string
	Lost   map[string]time.Time // since when devices of the host have no link
	Probes map[Question]Probe
	Due    map[Place]time.Time // of the next announcements
}

// Question asks whether an address is free for a task's device.
type Question struct {
	Place
	Addr netip.Addr
}

// Probe is how far a Question has got.
type Probe struct {
	Sent     int // in this round
	Last     time.Time
	Answered bool   // in this round
	Owner    string // MAC address of the last answer, in any round
}

// Wait is why a task isn't on a LAN.
type Wait struct {
	Port Port
	Text string
	// Fault is false while only the probes are running.
	Fault bool
	Taken []netip.Addr // that other machines have
}

type verb string

const (
	put     verb = "set up"
	remove  verb = "remove"
	release verb = "leave the LAN"
	ask     verb = "probe"
	tell    verb = "announce"
	meet    verb = "add the node as a neighbour"
)

// op is one operation.
type op struct {
	verb verb
	at   Place
	why  string
	port *Port // nil: the device isn't a wanted one of a task
	link Link
	// fresh: the put brings a task onto the LAN.
	fresh bool
	// Of ask: the address, the host's device that asks, and whether a round begins.
	addr  netip.Addr
	by    string
	first bool
}

// Object implements reconcile.Op.
func (o op) Object() string {
	name := "node: device " + o.at.Dev
	if o.port != nil {
		name = fmt.Sprintf("task %s: network %s", o.port.TaskName, o.port.Network.Name)
	} else if o.at.Netns != "" {
		name = "namespace " + o.at.Netns + ": device " + cmp.Or(o.at.Dev, "of the LAN")
	}
	if o.verb == ask || o.verb == tell {
		name += ": " + string(o.verb)
	}
	if o.addr.IsValid() {
		name += " " + o.addr.String()
	}
	return name
}

// String implements reconcile.Op.
func (o op) String() string {
	switch {
	case o.verb == ask || o.verb == tell:
		return o.Object()
	case o.why == "":
		return o.Object() + ": " + string(o.verb)
	}
	return fmt.Sprintf("%s: %s (%s)", o.Object(), o.verb, o.why)
}

// Owner implements reconcile.Owned.
func (o op) Owner() objects.Owner {
	if o.port == nil {
		return objects.Owner{Kind: objects.Node}
	}
	return objects.Owner{Kind: objects.Task, ID: o.port.Task, Name: o.port.TaskName}
}

// plan is the result of a diff.
type plan struct {
	want Want
	have State
	now  time.Time

	vlans  map[string]Link
	gates  map[string]*gate
	kept   map[Place]bool // devices that are wanted
	ofTask []op
	next   time.Time
	waits  map[Place]Wait
}

func newPlan(want Want, have State, now time.Time) *plan {
	p := &plan{want: want, have: have, now: now, vlans: map[string]Link{}, gates: map[string]*gate{}, kept: map[Place]bool{},
		waits: map[Place]Wait{}}
	for i := range want.Ports {
		p.port(&want.Ports[i])
	}
	return p
}

// ops returns the operations. Devices that go come first, because their successors may need their addresses.
func (p *plan) ops() (out []reconcile.Op) {
	for _, netns := range p.have.Gone {
		out = append(out, op{verb: release, at: Place{Netns: netns}})
	}
	// Tasks' devices come before the host's, and a gate before the VLAN below it.
	rank := func(at Place) int {
		return slices.Index([]bool{at.Netns != "", p.have.Links[at].Kind != KindVLAN, true}, true)
	}
	for _, at := range slices.SortedFunc(maps.Keys(p.have.Links), func(a, b Place) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Netns, b.Netns), cmp.Compare(a.Dev, b.Dev))
	}) {
		if !p.kept[at] && (p.want.Complete || at.Netns != "") {
			out = append(out, op{verb: remove, at: at})
		}
	}
	onHost := func(name string, l Link) {
		// An incomplete View may lack tasks whose routes are there.
		have, exists := p.have.Links[Place{Dev: name}]
		if why := l.fault(have); why != "" && (p.want.Complete || !exists) {
			out = append(out, op{verb: put, at: Place{Dev: name}, link: l, why: why})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.vlans)) {
		onHost(name, p.vlans[name])
	}
	for _, name := range slices.Sorted(maps.Keys(p.gates)) {
		onHost(name, p.gates[name].link)
	}
	for _, o := range p.ofTask {
		out = append(out, o)
	}
	return out
}

func (p *plan) again(at time.Time) {
	if p.next.IsZero() || at.Before(p.next) {
		p.next = at
	}
}

// port plans a task's device, and what it needs on the host.
func (p *plan) port(port *Port) {
	p.kept[port.Place] = true
	have, exists := p.have.Links[port.Place]
	on, found := parentOf(port.Network, p.want.Node, p.have.Host)
	if !found {
		p.unplug(port, "the node lacks "+port.Network.ParentText(p.want.Node))
		return
	}
	vlan, made := on.vlan(p.want)
	g, reached := newGate(p.want, port.Network, on)
	p.kept[Place{Dev: on.name}] = made
	p.kept[Place{Dev: g.name}] = reached || p.kept[Place{Dev: g.name}]
	if !on.below.Carrier {
		if end := p.have.Lost[on.below.Name].Add(LinkPatience); have.Finished && p.now.Before(end) {
			p.again(end)
		} else {
			p.unplug(port, "device "+on.below.Name+" has no link")
		}
		return
	}
	if made {
		p.vlans[on.name] = vlan
	}
	by := on.name
	if reached {
		g = cmp.Or(p.gates[g.name], g)
		if p.gates[g.name] = g; g.link.MAC != "" {
			by = g.name // which also hears the parent's other macvlan devices
		}
	} else {
		g = nil
	}
	want := port.link(on, g, p.have.Host)
	why := want.fault(have)
	switch there := exists && have.Finished && have.Shape == want.Shape; {
	case slices.Contains(p.have.Gone, port.Netns):
		p.waits[port.Place] = Wait{Port: *port, Text: "the task's last namespace is being removed"}
		p.again(p.now.Add(probeEvery))
		return
	case there && (why == "" || port.Owned):
		p.announce(port)
		p.meetNode(port, want, have)
	case there && have.Up && sameSet(have.Addrs, want.Addrs):
		p.ofTask = append(p.ofTask, op{verb: put, at: port.Place, port: port, link: want, why: why})
	case !p.free(port, by):
		return
	default:
		p.ofTask = append(p.ofTask, op{verb: put, at: port.Place, port: port, link: want, why: why, fresh: true})
		p.again(p.now.Add(announcements[0]))
	}
	if g != nil {
		g.add(*port, p.have.Host)
	}
}

// meetNode keeps the node reachable from a task that owns its namespace, after the node has got another address.
func (p *plan) meetNode(port *Port, want, have Link) {
	for a := range want.Neighs {
		if have.Up && have.Neighs[a] == "" {
			p.ofTask = append(p.ofTask, op{verb: meet, at: port.Place, port: port, link: want})
			return
		}
	}
}

// unplug switches a task's device off.
func (p *plan) unplug(port *Port, why string) {
	p.waits[port.Place] = Wait{Port: *port, Text: why, Fault: true}
	if have := p.have.Links[port.Place]; have.Finished {
		p.ofTask = append(p.ofTask, op{verb: put, at: port.Place, port: port, link: Link{Shape: have.Shape}, why: why})
	}
}

func (p *plan) announce(port *Port) {
	due, planned := p.have.Due[port.Place]
	if !planned {
		return
	}
	if !p.now.Before(due) {
		p.ofTask = append(p.ofTask, op{verb: tell, at: port.Place, port: port})
		due = p.now.Add(announcements[0])
	}
	p.again(due)
}

// free reports whether nobody has answered the probes for a port's addresses, and plans further ones.
func (p *plan) free(port *Port, by string) bool {
	w, free := Wait{Port: *port, Text: "asking the LAN whether its address is free"}, true
	for _, a := range port.Addrs {
		probe := p.have.Probes[Question{port.Place, a}]
		since, pause := p.now.Sub(probe.Last), probeEvery
		if probe.Answered {
			pause = probeAgain
		}
		owner := "the machine with the MAC address " + probe.Owner
		switch {
		case slices.Contains(p.have.Host.Addrs, a):
			owner, probe.Owner = "its own node", "-"
		case since < pause:
			p.again(probe.Last.Add(pause))
		case probe.Sent >= probes && !probe.Answered && since < probeValid:
			continue
		default:
			first := probe.Answered || since >= probeValid
			p.ofTask = append(p.ofTask, op{verb: ask, at: port.Place, port: port, addr: a, by: by, first: first})
			p.again(p.now.Add(probeEvery))
		}
		if free = false; probe.Owner != "" {
			w.Fault, w.Taken = true, append(w.Taken, a)
			w.Text = fmt.Sprintf("%s has the address %s: take it away there, or choose another with --ip", owner, a)
		}
	}
	if !free {
		p.waits[port.Place] = w
	}
	return free
}
