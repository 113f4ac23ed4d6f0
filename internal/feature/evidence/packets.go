package evidence

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// sentBy returns the packets of one side that pass a test.
func (c *Conn) sentBy(sender side, test func(Trail) bool) (out []Trail) {
	for _, t := range c.packets {
		if t.sender() == sender && test(t) {
			out = append(out, t)
		}
	}
	return out
}

// lastOf returns the last packet of one side that passes a test, or nil.
func (c *Conn) lastOf(sender side, test func(Trail) bool) Trail {
	for _, t := range slices.Backward(c.packets) {
		if t.sender() == sender && test(t) {
			return t
		}
	}
	return nil
}

// hasSent reports whether one side has sent a packet that passes a test.
func (c *Conn) hasSent(sender side, test func(Trail) bool) bool { return c.lastOf(sender, test) != nil }

func flagged(flags uint8) func(Trail) bool { return func(t Trail) bool { return t.has(flags) } }
func anyPacket(Trail) bool                 { return true }

// acksOf returns the packets that acknowledge the byte seq of a sender.
func (c *Conn) acksOf(sender side, seq uint32) []Trail {
	return c.sentBy(sender.other(), func(t Trail) bool { return t.isAck() && after(t.first().Ack, seq) })
}

// isReset reports whether either side has sent a reset.
func (c *Conn) isReset() bool { return slices.ContainsFunc(c.packets, flagged(RST)) }

// isClosed reports whether a reset, or a FIN of each side, has ended the connection.
func (c *Conn) isClosed() bool {
	return c.isReset() || c.hasSent(client, flagged(FIN)) && c.hasSent(server, flagged(FIN))
}

// lastReset returns the server's last reset, else the client's, else nil.
func (c *Conn) lastReset() Trail {
	if reset := c.lastOf(server, flagged(RST)); reset != nil {
		return reset
	}
	return c.lastOf(client, flagged(RST))
}

// isRefused reports whether an ICMP error has told the sender to give up.
func (c *Conn) isRefused() bool { return c.rejection != nil && c.rejection.Code != TooBig }

// opening returns the trail that shows the connection's way best: that of its first packet, if the node has seen one.
func (c *Conn) opening() Trail {
	packets := c.sentBy(client, flagged(SYN))
	if packets == nil && c.packets[0].first().Protocol != spec.TCP {
		packets = c.sentBy(client, anyPacket)
	}
	if packets == nil {
		packets = c.packets
	}
	return slices.MaxFunc(packets, func(a, b Trail) int { return len(a) - len(b) })
}

// clearest returns the copy of a packet that shows its loss best: the last dropped one, else the one that came furthest.
func clearest(copies []Trail) (best Trail) {
	for _, t := range slices.Backward(copies) {
		if t.dropped() {
			return t
		}
		if len(t) > len(best) {
			best = t
		}
	}
	return best
}
