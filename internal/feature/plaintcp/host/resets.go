package host

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
)

// longestTrip is the time after which unacknowledged data counts as lost. bpf/conn.h has the same.
const longestTrip = 500 * time.Millisecond

// smallestSegment is the number of bytes that fit into a packet on every path.
const smallestSegment = 512

// underway returns plaintcp.Status.Underway. now is of the programs' clock.
func (v *plainConn) underway(now unix.Timespec) time.Duration {
	if int32(v.Carried-v.Arrived) <= 0 {
		return 0
	}
	return max(longestTrip-time.Duration(now.Nano()-int64(v.CarriedAt)), 0)
}

var _ plaintcp.Releaser = (*carrier)(nil)

func (c *carrier) Release() error {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	return c.release()
}

// release gives shoal_plain_release the reset that the programs have held back, once. Before it, it repeats the
// data that the outer connection may have lost. The hub's lock is held.
func (c *carrier) release() error {
	v, err := c.read()
	if err != nil || v.Held.Count == c.released {
		return err
	}
	c.released = v.Held.Count
	s := segment{seq: v.Held.Seq, ack: v.Held.Ack, window: v.Held.Window, flags: v.Held.Flags, ttl: v.Held.Ttl, tos: v.Held.Tos}
	s.src, s.dst = v.innerKey().ends()
	arriving, _ := binary.Append(nil, binary.NativeEndian, v.Macs) // an array of numbers
	err = unix.SetsockoptInt(c.hub.packets, unix.SOL_SOCKET, unix.SO_MARK, int(c.number))
	if err != nil {
		return fmt.Errorf("mark a task's reset: %w", err)
	}
	macs := slices.Concat(arriving[6:], arriving[:6])
	again, lost := s, []byte(nil)
	again.flags, again.ack = flagACK, v.Acked
	again.seq, lost = c.hub.unacknowledged(&v)
	for piece := range slices.Chunk(lost, smallestSegment) {
		again.data = piece
		err = cmp.Or(err, c.hub.send(loopback, again.frame(macs)))
		again.seq += uint32(len(piece))
	}
	err = cmp.Or(err, c.hub.send(loopback, s.frame(macs)))
	if err != nil {
		return fmt.Errorf("send a task's reset: %w", err)
	}
	return nil
}
