package evidence

import "time"

// judgeEstablished judges a TCP connection after its handshake.
func (c *Conn) judgeEstablished(o *Outcome, now time.Time, earlier history) {
	o.Answer, o.Closed = c.lastOf(server, flagged(SYN)), c.isClosed()
	if o.Answer != nil {
		o.State, o.Opened = Answered, o.Answer.began()
	}
	if s := c.findStall(earlier); s != nil {
		c.judgeStall(o, s, now)
	} else {
		c.judgeData(o, now)
	}
}

// judgeStall blames a stall's packet. The connection fails after a timeout, or at once if a reset or an ICMP error ends the wait.
func (c *Conn) judgeStall(o *Outcome, s *stall, now time.Time) {
	o.Stage, o.Lost, o.End, o.Copies = s.stage, s.lost, s.end, s.copies
	o.Since, o.Tried = s.since, s.since
	refused := s.end == EndRefused
	if refused {
		o.Rejection = c.lastReset().first()
	}
	aborted := s.lost.dropped() && (c.isReset() || c.isRefused())
	over := refused || aborted || now.Sub(s.since) > AnswerTimeout
	if s.certain && over {
		o.State = Failed
	}
}

// judgeData finds that a connection without a stall works, once its data can't be retransmitted any more.
func (c *Conn) judgeData(o *Outcome, now time.Time) {
	data := c.lastOf(server, Trail.hasData)
	o.Replied = data != nil
	awaitsReply := c.complete && !o.Closed
	if !o.Replied && !awaitsReply {
		data = c.lastOf(client, Trail.hasData)
	}
	if data == nil || !c.capturing {
		return
	}
	if o.Closed || now.Sub(data.began()) > retransmitTimeout {
		o.State, o.Since = Works, data.began()
	}
}
