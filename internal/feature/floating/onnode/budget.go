package onnode

import (
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/plane/announce"
)

// Switches that inspect ARP commonly shut a port down above 15 packets a second. So a frame that can wait is sent only
// if the link has had fewer than these in the last second.
const (
	roomForRepeats = 12 // of an announcement
	roomForChecks  = 3  // a holder's, for other machines with its address
)

// budget spreads the frames of ARP and NDP that a node sends on one link.
type budget struct {
	sent    []time.Time // in the last second, oldest first
	repeats []waiting
	checks  []waiting
	probes  map[string]probe // a standby's last one, by the ID of the holder
}

// waiting is a frame that waits for room, and is dropped when the node gives its address up.
type waiting struct {
	announce.Frame
	of *address
}

type probe struct {
	of *address
	at time.Time
}

// send sends a frame now. Each IP version has its own limit in switches, but ARP's is the one that matters.
func (l *link) send(f announce.Frame) {
	if _ = l.Send(f); f.Type == announce.EtherARP {
		l.sent = append(l.sent, time.Now())
	}
}

// queue adds a frame to a list, unless it waits there already or needs no room.
func (l *link) queue(list *[]waiting, a *address, f announce.Frame) {
	if f.Type != announce.EtherARP {
		l.send(f)
	} else if !slices.ContainsFunc(*list, func(w waiting) bool { return w.of == a && slices.Equal(w.Payload, f.Payload) }) {
		*list = append(*list, waiting{f, a})
	}
}

// flush sends the frames that there is room for.
func (l *link) flush(now time.Time) {
	l.sent = slices.DeleteFunc(l.sent, func(at time.Time) bool { return now.Sub(at) > time.Second })
	maps.DeleteFunc(l.probes, func(_ string, p probe) bool { return now.Sub(p.at) > time.Second })
	drain := func(list *[]waiting, room int) {
		*list = slices.DeleteFunc(*list, func(w waiting) bool { return !w.of.in.Present || !w.of.election.Announces() })
		for ; len(*list) > 0 && len(l.sent) < room; *list = (*list)[1:] {
			l.send((*list)[0].Frame)
		}
	}
	drain(&l.repeats, roomForRepeats)
	drain(&l.checks, roomForChecks)
}

// announce tells the link that the node has an address. Only the first frame of a series is sure to leave at once.
func (l *link) announce(a *address) {
	for _, ip := range a.Addrs {
		for i, f := range l.device.Announce(ip) {
			if i == 0 && a.out.Urgent {
				l.send(f)
			} else {
				l.queue(&l.repeats, a, f)
			}
		}
	}
}

// probe asks the link who has an address. A standby asks for only one of the addresses of another node.
func (l *link) probe(a *address, self string) {
	if holder := a.election.Holder(); holder != "" && holder != self {
		last := l.probes[holder]
		if last.of != nil && last.of != a && last.of.election.Holder() == holder && time.Since(last.at) < 2*election.Tick {
			a.proxy = last.of
			return
		}
		l.probes[holder] = probe{a, time.Now()}
	}
	a.proxy = nil
	for _, ip := range a.Addrs {
		if f := l.device.Probe(ip); a.out.Urgent && !a.out.Announce {
			l.send(f)
		} else {
			l.queue(&l.checks, a, f)
		}
	}
}
