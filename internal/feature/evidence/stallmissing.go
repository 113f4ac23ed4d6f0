package evidence

import "slices"

// The signs in this file are packets that the node hasn't seen, so they need a complete connection.

// gap finds data that has never come to the node, although a later packet of its sender has.
func (c *Conn) gap(sender side) *stall {
	ack := c.lastOf(sender.other(), Trail.isAck)
	if !c.complete || ack == nil {
		return nil
	}
	expected := ack.first().Ack
	outOfOrder := c.sentBy(sender, func(t Trail) bool { return !t.has(RST) && after(t.seq(), expected+1) })
	if outOfOrder == nil || c.hasSent(sender, func(t Trail) bool { return t.covers(expected) }) {
		return nil
	}
	// The data was due soon after the last packet that was in order.
	inOrder := c.lastOf(sender, func(t Trail) bool { return !after(t.seq(), expected) })
	if inOrder == nil {
		inOrder = c.packets[0]
	}
	return &stall{stage: dataStage(sender), lost: outOfOrder[0][:1], end: EndMissing, since: inOrder.began(), certain: true}
}

// queued finds data that is still on the node without an acknowledgement. TCP retransmits nothing that waits in a queue.
func (c *Conn) queued(sender side) *stall {
	if !c.complete || c.isReset() {
		return nil
	}
	for _, t := range c.sentBy(sender, Trail.hasData) {
		if !t.last().leaves() && c.acksOf(sender, t.seq()) == nil {
			return stallAt(dataStage(sender), t)
		}
	}
	return nil
}

// silent finds a connection without data, whose server has no room for any, or whose client usually sends some at once.
func (c *Conn) silent(earlier history) *stall {
	answer, ack := c.lastOf(server, flagged(SYN)), c.lastOf(client, flagged(ACK))
	sawHandshake := c.complete && answer != nil && ack != nil
	if !sawHandshake || slices.ContainsFunc(c.packets, exceedsProbe) {
		return nil
	}
	s := &stall{stage: Request, end: EndMute, since: answer.began(), certain: true}
	switch {
	case answer.first().ZeroWindow && c.lastOf(server, anyPacket).first().ZeroWindow:
		s.lost = answer[:1]
	case earlier.clientSends && c.isIdle():
		s.lost = ack[:1]
	default:
		return nil
	}
	return s
}

// exceedsProbe reports whether a packet has more than the one byte with which TCP probes a window of 0.
func exceedsProbe(t Trail) bool { return t.first().Length > 1 }

// isIdle reports whether no data has passed, and the client hasn't begun to close.
func (c *Conn) isIdle() bool {
	return !slices.ContainsFunc(c.packets, Trail.hasData) && !c.hasSent(client, flagged(FIN|RST))
}
