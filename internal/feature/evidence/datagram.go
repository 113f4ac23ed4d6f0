package evidence

import "time"

const dnsPort = 53

// judgeDatagrams judges UDP and ICMP. Silence is a failure only where an answer is certain.
func (c *Conn) judgeDatagrams(o *Outcome, now time.Time) {
	sent := c.sentBy(client, anyPacket)
	o.Answer, o.Copies = c.lastOf(server, Trail.passed), len(sent)
	age := now.Sub(o.Since)
	inTransit := age < transitTime && !o.Opening.traced()
	if inTransit || sent == nil {
		return
	}
	switch {
	case o.Answer != nil:
		o.State, o.Opened = Works, o.Since
	case c.hasSent(server, Trail.dropped):
		o.State, o.Stage, o.Lost = Failed, FirstAnswer, c.lastOf(server, Trail.dropped)
	case !c.hasSent(client, Trail.passed), c.isRefused():
		o.State = Failed
		o.blame(FirstPacket, sent)
	case isQuery(o.Opening):
		o.blame(FirstPacket, sent)
		if c.complete && age > 2*AnswerTimeout {
			o.State = Failed
		}
	case age > AnswerTimeout:
		o.State, o.Opened = Works, o.Since
	}
}

// isQuery reports whether a datagram always gets an answer, as one to DNS and an echo do.
func isQuery(t Trail) bool { return t.first().Dst.Port() == dnsPort || t.first().Protocol == ICMP }
