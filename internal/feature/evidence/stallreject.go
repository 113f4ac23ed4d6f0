package evidence

import "slices"

// droppedWithReset finds an acknowledgement that the node has dropped and answered with a reset. The connection ends
// before any retransmission.
func (c *Conn) droppedWithReset() *stall {
	end := slices.IndexFunc(c.packets, flagged(FIN|RST))
	if end < 0 || !c.packets[end].has(RST) {
		return nil
	}
	reset := c.packets[end].first()
	for _, t := range slices.Backward(c.packets[:end]) {
		if t.dropped() && t.sender() != reset.sender() && causes(t.last(), reset) {
			return stallAt(ackStage(t.sender()), t)
		}
	}
	return nil
}

// causes reports whether a reset comes from the place and the moment of a drop.
func causes(drop, reset *Sighting) bool { return drop.Place == reset.Place && drop.coincides(reset) }

// droppedWithICMP finds an acknowledgement that the node has dropped and answered with an ICMP error, if no later packet
// of its sender has passed. Some clients then give up at once.
func (c *Conn) droppedWithICMP(sender side) *stall {
	if !c.isRefused() {
		return nil
	}
	if last := c.lastOf(sender, anyPacket); last == nil || last.passed() {
		return nil
	}
	for _, t := range c.sentBy(sender, Trail.dropped) {
		if t.last().coincides(c.rejection) && !t.has(SYN|FIN|RST) {
			return stallAt(ackStage(sender), t)
		}
	}
	return nil
}
