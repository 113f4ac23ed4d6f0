package evidence

import (
	"cmp"
	"time"
)

// Trail is the sightings of one packet, in their order.
type Trail []Sighting

func (t Trail) first() *Sighting { return &t[0] }
func (t Trail) last() *Sighting  { return &t[len(t)-1] }
func (t Trail) began() time.Time { return t[0].At }
func (t Trail) sender() side     { return t[0].sender() }
func (t Trail) seq() uint32      { return t[0].Seq }
func (t Trail) dropped() bool    { return t.last().Kind == Dropped }
func (t Trail) passed() bool     { return !t.dropped() }

// has reports whether the packet has one of some TCP flags.
func (t Trail) has(flags uint8) bool { return t[0].Flags&flags != 0 }

func (t Trail) hasData() bool { return t[0].Length > 0 && !t.has(RST) }
func (t Trail) isAck() bool   { return t.has(ACK) && !t.has(RST) }

// covers reports whether the packet has the byte with a sequence number.
func (t Trail) covers(seq uint32) bool {
	return !after(t.seq(), seq) && after(t.seq()+t[0].Length, seq)
}

// traced reports whether a trace has sent the packet's connection.
func (t Trail) traced() bool { return t[0].noted(Tagged) }

// bySocket reports whether the trail begins with a socket's report of a retransmission.
func (t Trail) bySocket() bool { return t[0].Kind == Repeated }

// byConntrack reports whether the trail is made of an entry of conntrack.
func (t Trail) byConntrack() bool { return t[0].Kind == Tracked }

// forwarded reports whether the host has passed the packet on. Then it has no socket of the connection.
func (t Trail) forwarded() bool {
	var first, last Kind
	for _, s := range t {
		if s.Place.Kind == InHost {
			first, last = cmp.Or(first, s.Kind), s.Kind
		}
	}
	return first == Received && last == Sent
}

// asRequest returns the trail as a packet of the client would have left it.
func (t Trail) asRequest() Trail {
	if t.sender() == client {
		return t
	}
	out := make(Trail, len(t))
	for i, s := range t {
		s.Src, s.Dst = s.Dst, s.Src
		out[len(t)-1-i] = s
	}
	return out
}

// after compares sequence numbers, which wrap around.
func after(a, b uint32) bool { return int32(a-b) > 0 }
