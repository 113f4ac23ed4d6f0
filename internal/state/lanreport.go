package state

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// ReportLAN is what a node has found out about its LANs.
type ReportLAN struct {
	Node    string         `json:"node,omitempty" level:"19"`
	Devices []spec.Device  `json:"devices,omitempty" level:"19"` // all that can be parents
	Taken   []TakenAddress `json:"taken,omitempty" level:"19"`
	Addrs   []netip.Prefix `json:"addrs,omitempty" level:"23"` // the machine's own
}

// TakenAddress is an address of a task for which another machine answers.
type TakenAddress struct {
	Task string     `json:"task,omitempty" level:"19"`
	Addr netip.Addr `json:"addr,omitzero" level:"19"`
}

// nodeDevices is a part of a snapshot.
type nodeDevices struct {
	Node    string         `json:"node,omitempty" level:"19"`
	Devices []spec.Device  `json:"devices,omitempty" level:"19"`
	Addrs   []netip.Prefix `json:"addrs,omitempty" level:"23"`
}

// IsNews reports whether the command would change a state.
func (c *ReportLAN) IsNews(s *State) bool {
	l := s.lans
	n := l.nodes[c.Node]
	return n != nil && (!slices.EqualFunc(n.devices, c.Devices, spec.Device.Equal) || !slices.Equal(n.addrs, c.Addrs) ||
		slices.ContainsFunc(c.Taken, func(x TakenAddress) bool { return l.replaceable(x, n) >= 0 }))
}

func (l lans) report(c *ReportLAN) Result {
	n := l.nodes[c.Node]
	if n == nil {
		return Result{Err: &NotFoundError{"node", c.Node}}
	}
	n.devices, n.addrs = append([]spec.Device(nil), c.Devices...), append([]netip.Prefix(nil), c.Addrs...)
	l.around.note(n)
	for _, x := range c.Taken {
		if i := l.replaceable(x, n); i >= 0 {
			l.replace(x, n.tasks[x.Task], i)
		}
	}
	return Result{}
}

// replaceable returns the index of the attachment with the address, or -1 if the task has to keep it. It keeps one that
// a user has chosen, and one that its slot has used before: the slot's last task may be the machine that answers.
func (l lans) replaceable(x TakenAddress, n *node) int {
	t := n.tasks[x.Task]
	if t == nil || !t.Live() {
		return -1
	}
	v := l.services[t.Service]
	return slices.IndexFunc(t.Attachments, func(a spec.Attachment) bool {
		w := l.networks[a.Network]
		if w == nil || !w.OnLAN() || !slices.Contains(a.Addrs, x.Addr) || a.Fixed || a.Leaving != 0 || t.wiredTo(a) {
			return false
		}
		if room, _ := w.room(); room == 0 {
			return false
		}
		if v.keptFor(t.Slot, a.Network) == nil {
			return true
		}
		i, own := v.findSlotAddrs(t.Slot, a.Network)
		return own && !v.SlotAddrs[i].Used
	})
}

// wiredTo reports whether the task's node has set an attachment up.
func (t *task) wiredTo(a spec.Attachment) bool {
	if a.Joined != 0 {
		return a.Joined <= t.Status.Wired
	}
	return t.Status.State >= spec.TaskStarting
}

// replace gives the task's i-th attachment another address, and lets the taken one rest.
func (l lans) replace(x TakenAddress, t *task, i int) {
	as := spec.CloneAttachments(t.Attachments)
	v, w, holder, slot := l.services[t.Service], l.networks[as[i].Network], t.holder(), -1
	if v.keptFor(t.Slot, w.ID) != nil {
		holder = v.slotHolder(t.Slot)
		slot, _ = v.findSlotAddrs(t.Slot, w.ID)
	}
	other, err := w.nextRested(x.Addr.Is4(), holder, new(undo))
	if err != nil {
		return
	}
	l.env.release(w.ID, []netip.Addr{x.Addr}, holder)
	w.rest([]netip.Addr{x.Addr}, t.seq)
	as[i].Addrs[slices.Index(as[i].Addrs, x.Addr)] = other
	if t.Attachments = as; slot >= 0 {
		v.SlotAddrs = slices.Clone(v.SlotAddrs)
		v.SlotAddrs[slot].Addrs = slices.Clone(as[i].Addrs)
	}
	l.env.touchTask(t)
}

// noteUsed marks the addresses on LANs that a task has answered for. v may be nil.
func noteUsed(networks map[string]*network, v *service, t *task) {
	if v == nil || !v.Stable || t.Status.State.Ended() {
		return
	}
	for _, a := range t.Attachments {
		if w := networks[a.Network]; w == nil || !w.OnLAN() || !t.wiredTo(a) {
			continue
		}
		if i, ok := v.findSlotAddrs(t.Slot, a.Network); ok && !v.SlotAddrs[i].Used {
			v.SlotAddrs = slices.Clone(v.SlotAddrs)
			v.SlotAddrs[i].Used = true
		}
	}
}
