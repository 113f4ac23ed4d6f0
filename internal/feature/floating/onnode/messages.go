package onnode

import (
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/spec"
)

const (
	// maxEntries is the size of a message's statuses, in bytes. With the rest, a message fits into the 1280 bytes that
	// every link carries.
	maxEntries = 900
	maxMACs    = 6
	// replayTime is for how long a node's older messages are dropped. After that its clock may have been set back.
	replayTime = 3 * time.Second
)

// message is what a node sends to the others, sealed with the cluster's gossip key.
type message struct {
	Node  string `json:"node"`
	Stamp int64  `json:"stamp"` // grows with each message
	// MACs are those with which the node's kernel may answer for an address.
	MACs      []string                   `json:"macs,omitempty"`
	Addresses map[string]json.RawMessage `json:"addresses"` // each one's election.Status, by ID
}

// stamp is a node's newest message about an address. It counts once for each way by which it comes.
type stamp struct {
	value           int64
	at              time.Time
	onLink, offLink bool
}

// accept reports whether a message is new, and notes it.
func (s *stamp) accept(value int64, onLink bool, now time.Time) bool {
	if value > s.value || value < s.value && now.Sub(s.at) > replayTime {
		*s = stamp{value: value, at: now}
	}
	seen := &s.offLink
	if onLink {
		seen = &s.onLink
	}
	if value != s.value || *seen {
		return false
	}
	*seen = true
	return true
}

// read takes a message from a link, or from the gossip port if l is nil. It runs in the socket's goroutine.
func (k *Keeper) read(text []byte, l *link) {
	var m message
	if wanted := k.wanted.Load(); wanted == nil || len(*wanted) == 0 || json.Unmarshal(text, &m) != nil {
		return
	}
	k.post(func(now time.Time) {
		if m.Node == k.cfg.Node || k.inputs.assigned.Node(m.Node) == nil {
			return
		}
		for id, raw := range m.Addresses {
			var status election.Status
			a := k.addresses[id]
			if a == nil || l != nil && a.link != l || json.Unmarshal(raw, &status) != nil {
				continue
			}
			s := a.heard[m.Node]
			if !s.accept(m.Stamp, l != nil, now) {
				continue
			}
			a.heard[m.Node], a.news = s, true
			a.election.Hear(now, m.Node, status, l != nil)
			for _, mac := range m.MACs[:min(len(m.MACs), maxMACs)] {
				k.owners[mac] = m.Node
			}
		}
	})
}

// audience is who gets a message.
type audience struct {
	reach election.Reach
	link  *link
}

// batch is a message that is being filled.
type batch struct {
	statuses map[string]json.RawMessage
	size     int
	speakers []string
}

// tell sends the statuses that are due, in as few messages as possible.
func (k *Keeper) tell(stepped []*address) {
	now := time.Now()
	batches := map[audience]batch{}
	for _, a := range stepped {
		status, reach := a.election.Tell(now)
		if reach == election.Nobody {
			continue
		}
		raw, _ := json.Marshal(status) // it has only plain values
		to, size := audience{reach, a.link}, len(a.ID)+len(raw)+len(`"":,`)
		b := batches[to]
		if b.size+size > maxEntries {
			k.send(to, b)
			b = batch{}
		}
		if b.statuses == nil {
			b.statuses = map[string]json.RawMessage{}
		}
		b.statuses[a.ID], b.size, b.speakers = raw, b.size+size, append(b.speakers, a.election.Speakers()...)
		batches[to] = b
	}
	for to, b := range batches {
		k.send(to, b)
	}
}

func (k *Keeper) send(to audience, b batch) {
	k.stamp = max(k.stamp+1, time.Now().UnixMicro())
	m := message{Node: k.cfg.Node, Stamp: k.stamp, Addresses: b.statuses, MACs: k.macs(to.link)}
	text, _ := json.Marshal(m) // its statuses are valid
	note := k.cfg.Notes.SealNote(text)
	if to.link != nil {
		_ = to.link.Send(announce.Broadcast(note))
	}
	send := func(n *spec.Node) {
		if n != nil && n.ID != k.cfg.Node {
			k.cfg.Notes.SendNote(netip.AddrPortFrom(n.Addr, uint16(n.GossipPort)), note)
		}
	}
	// The speakers come first: a list of thousands takes milliseconds. They may also be newer than the list says.
	slices.Sort(b.speakers)
	speakers := slices.Compact(b.speakers)
	for _, id := range speakers {
		send(k.inputs.assigned.Node(id))
	}
	if to.reach != election.Everybody {
		return
	}
	for i := range k.inputs.assigned.Nodes {
		if n := &k.inputs.assigned.Nodes[i]; !slices.Contains(speakers, n.ID) {
			send(n)
		}
	}
}

// macs returns the MAC address of a link, and those of the node's other devices that may be on the same link.
func (k *Keeper) macs(l *link) (out []string) {
	if l != nil {
		out = append(out, l.device.MAC.String())
	}
	for _, d := range k.kernel.Devices {
		routed := slices.ContainsFunc(d.Addrs, func(p netip.Prefix) bool { return p.Addr().IsGlobalUnicast() })
		if routed && d.MAC != nil && len(out) < maxMACs && !slices.Contains(out, d.MAC.String()) {
			out = append(out, d.MAC.String())
		}
	}
	return out
}

// forgetRemoved drops what the Keeper knows of nodes that have left the cluster.
func (k *Keeper) forgetRemoved() {
	removed := func(id string) bool { return k.inputs.assigned.Node(id) == nil }
	maps.DeleteFunc(k.owners, func(_, id string) bool { return removed(id) })
	maps.DeleteFunc(k.probed, func(id string, _ time.Time) bool { return removed(id) })
	for _, a := range k.addresses {
		maps.DeleteFunc(a.heard, func(id string, _ stamp) bool { return removed(id) })
	}
}
