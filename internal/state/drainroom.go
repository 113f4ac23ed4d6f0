package state

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A replica that stops first leaves a drained node because another node has room for its successor. Plans keep that
// room free until the successor has it, so that two replicas don't stop for one place.

// needsRoom reports whether a service's tasks compete for the reservations or the ports of a node.
func needsRoom(v *service) bool {
	return reservationOf(v.Spec.Task.Resources) != reservation{} || len(HostPorts(v.Service)) > 0
}

// bookRooms books a node for each successor whose predecessor a drain has stopped.
func (p *planner) bookRooms(vs []*service) {
	if !slices.ContainsFunc(p.nodes, func(n *node) bool { return !keeps(n) }) {
		return
	}
	for _, whole := range vs {
		if !whole.waits() || !needsRoom(whole) {
			continue
		}
		v := whole.oldVersion()
		sv := p.known(v)
		for _, t := range v.tasks {
			if t.Node == "" && runningIn(v, t.Slot) == nil && p.s.drainSuccessor(v.slot(t.Slot)) == t {
				p.book(sv, t.Slot)
			}
		}
	}
}

// booking is a slot for which a plan keeps room.
type booking struct {
	service string // ID
	slot    int
}

// book keeps room for a slot's next task on the node that would get it.
func (p *planner) book(sv *servicePlan, slot int) {
	i, _ := p.pickFor(sv, slot)
	if i < 0 {
		return
	}
	if p.booked == nil {
		p.booked = map[booking]int{}
	}
	p.booked[booking{sv.v.ID, slot}] = i
	p.promise(sv, i)
	p.claimed[i] = append(p.claimed[i], sv.ports...)
}

// unbook frees the room of a slot, so that its task can take it.
func (p *planner) unbook(sv *servicePlan, slot int) {
	key := booking{sv.v.ID, slot}
	i, ok := p.booked[key]
	if !ok {
		return
	}
	delete(p.booked, key)
	if need := sv.need(); p.reserved != nil {
		p.reserved[i].add(reservation{-need.nanoCPUs, -need.memory})
	}
	p.claimed[i] = slices.DeleteFunc(p.claimed[i], func(port spec.Port) bool { return slices.Contains(sv.ports, port) })
}
