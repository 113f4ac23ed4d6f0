package process

import "time"

const (
	// A link may be behind by what it carries in two round trips and backlogTime. That is at least backlogLeast bytes, and
	// backlogFirst before it is measured.
	backlogTime                = 100 * time.Millisecond
	backlogLeast, backlogFirst = 64 << 10, 256 << 10
	// Packets below shortPacket bytes get through a full link, up to shortRoom bytes more. They are pings, reports, Raft's
	// heartbeats and acknowledgments: bulk data fills its packets.
	shortPacket, shortRoom = 1000, 64 << 10
)

// progress is what the kernel knows of a TCP connection.
type progress struct {
	acked uint64 // bytes
	trip  time.Duration
}

// backlog bounds the bytes that a link has taken and the other end has not acknowledged, by the link's rate. Wherever these
// wait, in the process, the kernel or a router, each further packet waits behind them. The senders slow down when their
// packets are dropped, as at a router with a short queue. The zero value has taken nothing.
type backlog struct {
	taken, acked uint64
	limit        uint64

	sampled   uint64 // acked at the beginning of the current sample
	sampledAt time.Time
}

// admit reports whether the link takes a packet. It calls read only when the link may be full.
func (b *backlog) admit(size int, read func() (progress, time.Time, bool)) bool {
	if b.taken-b.acked >= b.limit {
		if p, now, ok := read(); ok {
			b.measure(p, now)
		} else {
			b.acked = b.taken // the link is about to close
		}
	}
	room := b.limit
	if size < shortPacket {
		room += shortRoom
	}
	if b.taken-b.acked >= max(room, backlogLeast) {
		return false
	}
	b.taken += uint64(size) //nolint:gosec // a packet's length
	return true
}

func (b *backlog) measure(p progress, now time.Time) {
	b.acked = min(max(p.acked, b.acked), b.taken)
	if b.limit == 0 {
		b.limit, b.sampled, b.sampledAt = backlogFirst, b.acked, now
	}
	passed := now.Sub(b.sampledAt)
	if passed < max(backlogTime, p.trip) {
		return
	}
	carries := uint64(float64(b.acked-b.sampled) * float64(2*p.trip+backlogTime) / float64(passed))
	if b.taken-b.acked >= b.limit/2 { // otherwise the senders have set the rate, and not the link
		b.limit = b.limit * 3 / 4
	}
	b.limit, b.sampled, b.sampledAt = max(b.limit, carries, backlogLeast), b.acked, now
}
