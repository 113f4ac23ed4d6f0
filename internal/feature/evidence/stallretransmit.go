package evidence

import (
	"slices"
	"time"
)

// needsAck reports whether the sender retransmits a packet until it is acknowledged. The client's SYN already is.
func needsAck(t Trail) bool { return t.hasData() || t.sender() == server && t.has(SYN) }

// retransmitted finds data that was dropped or sent again, and whose sender has got no acknowledgement.
func (c *Conn) retransmitted(sender side) *stall {
	suspect := c.lastSuspect(sender)
	if suspect == nil {
		return nil
	}
	copies := c.sentBy(sender, func(t Trail) bool { return needsAck(t) && t.seq() == suspect.seq() })
	s := &stall{
		stage: dataStage(sender), lost: clearest(copies), since: copies[0].began(), copies: len(copies),
		certain: c.complete || provesLoss(copies, suspect),
	}
	if c.resetBefore(sender.other(), s.since) { // the receiver wanted no more
		return nil
	}
	acks := c.acksOf(sender, suspect.seq())
	if acks == nil {
		return s
	}
	if !c.acksAreLost(acks, copies) {
		return nil
	}
	s.stage, s.lost = ackStage(sender.other()), clearest(acks)
	return s
}

// lastSuspect returns a sender's last packet that was dropped or is a retransmission, or nil.
func (c *Conn) lastSuspect(sender side) Trail {
	synRepeated := len(c.sentBy(server, flagged(SYN))) > 1
	return c.lastOf(sender, func(t Trail) bool {
		again := t.first().noted(Again) || t.bySocket()
		synAgain := synRepeated && t.has(SYN)
		troubled := t.dropped() || again || synAgain
		return troubled && needsAck(t)
	})
}

// provesLoss reports whether the copies of a packet show a stall even if sightings are missing.
func provesLoss(copies []Trail, suspect Trail) bool {
	if len(copies) == 2 {
		return copies[0].bySocket() || suspect.dropped()
	}
	return len(copies) > 2
}

// resetBefore reports whether a side has sent its first reset before a time.
func (c *Conn) resetBefore(sender side, at time.Time) bool {
	resets := c.sentBy(sender, flagged(RST))
	return resets != nil && resets[0].began().Before(at)
}

// acksAreLost reports whether no acknowledgement of a packet has reached its sender. One that has passed this node is
// lost elsewhere if the sender retransmits twice more, and sends nothing new.
func (c *Conn) acksAreLost(acks, copies []Trail) bool {
	passed := slices.IndexFunc(acks, Trail.passed)
	if passed < 0 {
		return true
	}
	afterAck := 0
	for _, t := range copies {
		if t.began().Sub(acks[passed].began()) >= transitTime {
			afterAck++
		}
	}
	newest := c.lastOf(copies[0].sender(), needsAck)
	return afterAck >= 2 && newest.seq() == copies[0].seq()
}

// abandoned finds retransmissions during which the client has given up. Packets that pass after that help nobody.
func (c *Conn) abandoned(sender side) *stall {
	if !c.hasSent(client, flagged(RST)) { // a FIN alone may close only one direction
		return nil
	}
	end := slices.IndexFunc(c.packets, func(t Trail) bool { return t.sender() == client && t.has(FIN|RST) })
	untilThen := Conn{packets: c.packets[:end+1], complete: c.complete}
	s := untilThen.retransmitted(sender)
	if s == nil || c.packets[end].began().Sub(s.since) <= AnswerTimeout {
		return nil
	}
	return s
}
