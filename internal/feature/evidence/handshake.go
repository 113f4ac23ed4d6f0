package evidence

import "time"

// judgeSynSent judges a connection whose SYN has no answer.
func (c *Conn) judgeSynSent(o *Outcome, now time.Time) {
	syns := c.sentBy(client, flagged(SYN))
	o.Tried = syns[len(syns)-1].began()
	o.blame(FirstPacket, syns)
	if reset := c.lastOf(server, flagged(RST)); reset != nil {
		o.State, o.Rejection, o.Closed = Failed, reset.first(), true
		return
	}
	if c.rejection != nil || c.handshakeTimedOut(o, now) {
		o.State = Failed
	}
}

// judgeSynReceived judges a connection whose client hasn't acknowledged the server's SYN.
func (c *Conn) judgeSynReceived(o *Outcome, now time.Time) {
	syns, answers := c.sentBy(client, flagged(SYN)), c.sentBy(server, flagged(SYN))
	if syns != nil {
		o.Tried = syns[len(syns)-1].began()
	}
	o.blame(FirstAnswer, answers)
	o.Answer, o.Copies = answers[0], max(len(syns), len(answers))
	// Scanners, traces and clients that have given up meet the answer with a reset. A client that goes on trying has sent none.
	withdrawn := c.hasSent(client, flagged(RST)) && len(syns) <= 1
	if withdrawn && o.Lost.passed() {
		o.Stage, o.Lost = 0, nil
		if now.Sub(o.Since) > AnswerTimeout+retransmitTimeout {
			o.State, o.Opened = Answered, o.Since
		}
		return
	}
	if c.handshakeTimedOut(o, now) {
		o.State = Failed
	}
}

// handshakeTimedOut reports whether the answer to the lost packet is overdue, and the node can't just have missed it.
func (c *Conn) handshakeTimedOut(o *Outcome, now time.Time) bool {
	retransmitted := o.Copies > 2 || o.Lost.bySocket()
	certain := c.complete || o.Lost.dropped() || retransmitted
	return certain && now.Sub(o.Since) > AnswerTimeout
}
