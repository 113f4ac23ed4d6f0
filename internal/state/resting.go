package state

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A node without an agent keeps its last names, virtual IPs and routes. If an address in them went to another task,
// they would lead there. So such an address rests until the node is back, while the subnet has others.

// restingRecent is how many of the last freed addresses rest in any case. It takes the managers 15 s to find that an
// agent is away.
const restingRecent = 64

// resting has the free addresses of a network that are given out last.
type resting struct {
	// Recent were freed last, and Remembered may be known to a node that is down. Both have the oldest first.
	Recent     []netip.Addr `json:"recent,omitempty" level:"15"`
	Remembered []netip.Addr `json:"remembered,omitempty" level:"15"`
	// Known is the number of the newest task that a node which is down may know; 0: none is down.
	Known uint64 `json:"known,omitempty" level:"15"`
	// Spare are about to be chosen by services.
	Spare []netip.Addr `json:"spare,omitempty" level:"18"`
	// Parked were those of slots that are gone, and may return. They can still be their last tasks'.
	Parked []parked `json:"parked,omitempty" level:"23"`
}

// IsZero leaves it out of snapshots while it is empty.
func (r resting) IsZero() bool { return len(r.all()) == 0 && r.Known == 0 }

// all returns the addresses in the order in which they are given out.
func (r resting) all() []netip.Addr {
	var ofSlots []netip.Addr
	for _, p := range r.Parked {
		ofSlots = append(ofSlots, p.Addrs...)
	}
	unparked := slices.Concat(r.Recent, r.Remembered, r.Spare)
	if len(ofSlots) > 0 {
		unparked = slices.DeleteFunc(unparked, func(a netip.Addr) bool { return slices.Contains(ofSlots, a) })
	}
	return append(unparked, ofSlots...)
}

func (r resting) has(a netip.Addr) bool {
	return slices.Contains(r.Recent, a) || slices.Contains(r.Remembered, a) || slices.Contains(r.Spare, a) || r.parkedAt(a) >= 0
}

// maxSpare bounds resting.Spare, which keeps the newest.
const maxSpare = 1024

// spare has the free addresses rest that a request names, so that a deploy's earlier services leave them to its later
// ones.
func spare(find func(ref string) (*network, error), as []spec.NetworkAttachment, u *undo) {
	for _, a := range as {
		if len(a.Spare) == 0 {
			continue
		}
		n, err := find(a.Network)
		if err != nil {
			continue // the command is refused for that
		}
		was := n.resting.Spare
		u.add(func() { n.resting.Spare = was })
		list := slices.Clone(was)
		for _, x := range a.Spare[:min(len(a.Spare), maxSpare)] {
			for _, sp := range n.spaces {
				if _, taken := sp.Holder(x); !taken && sp.Subnet().Contains(x) && !slices.Contains(list, x) {
					list = append(list, x)
				}
			}
		}
		n.resting.Spare = list[max(0, len(list)-maxSpare):]
	}
}

// rest notes that the task with a number has given addresses back.
func (n *network) rest(addrs []netip.Addr, seq uint64) {
	r := &n.resting
	if seq <= r.Known {
		r.Remembered = append(r.Remembered, addrs...)
		return
	}
	r.Recent = append(r.Recent, addrs...)
	r.Recent = r.Recent[max(0, len(r.Recent)-restingRecent):]
}

// hostLeft notes that a node with tasks on the network is down. seq is the number of the cluster's newest task.
func (n *network) hostLeft(seq uint64) {
	n.resting = resting{Remembered: slices.Concat(n.resting.Remembered, n.resting.Recent), Known: seq, Spare: n.resting.Spare,
		Parked: n.resting.Parked}
}

// hostReturned ends the rest of the remembered addresses, unless another host than back is down.
func (n *network) hostReturned(back *node) {
	for _, h := range n.hosts {
		if h != back && h.Status == spec.NodeDown {
			return
		}
	}
	n.resting.Remembered, n.resting.Known = nil, 0
}

// wake ends the rest of an address that was given out.
func (n *network) wake(a netip.Addr, u *undo) {
	for _, list := range []*[]netip.Addr{&n.resting.Recent, &n.resting.Remembered, &n.resting.Spare} {
		if i, was := slices.Index(*list, a), *list; i >= 0 {
			*list = slices.Concat(was[:i], was[i+1:])
			u.add(func() { *list = was })
		}
	}
	if i, was := n.resting.parkedAt(a), n.resting.Parked; i >= 0 {
		n.resting.Parked = slices.Concat(was[:i], was[i+1:])
		u.add(func() { n.resting.Parked = was })
	}
}

// nextRested allocates next-fit, but passes over the resting addresses and those of the nodes. If no other is free, it
// takes the one that has rested longest.
func (n *network) nextRested(is4 bool, holder string, u *undo) (netip.Addr, error) {
	var passed []netip.Addr
	rests := map[netip.Addr]bool{}
	a, err := n.next(is4, holder, u)
	if err == nil && (n.resting.has(a) || n.around.owner(a) != "") {
		for _, r := range n.resting.all() {
			rests[r] = true
		}
	}
	for ; err == nil && (rests[a] || n.around.owner(a) != ""); a, err = n.next(is4, holder, u) {
		passed = append(passed, a)
	}
	if err != nil && len(passed) > 0 {
		clear(rests)
		for _, r := range passed {
			rests[r] = n.around.owner(r) == ""
		}
		order := n.resting.all()
		switch i := slices.IndexFunc(order, func(r netip.Addr) bool { return rests[r] }); {
		case i >= 0:
			a, err = order[i], nil
		case n.OnLAN():
			err = n.errWithheld()
		default:
			a, err = passed[0], nil
		}
		n.wake(a, u)
	}
	for _, r := range passed {
		for _, sp := range n.spaces {
			if r != a && sp.Subnet().Contains(r) {
				sp.Release(r, holder)
			}
		}
	}
	return a, err
}
