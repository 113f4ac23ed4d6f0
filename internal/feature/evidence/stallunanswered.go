package evidence

import (
	"slices"
	"time"
)

// ending says how a connection began to end.
type ending uint8

const (
	clientCloses  ending = iota // with a FIN
	clientAborts                // with a reset that acknowledges, as its socket sends one
	clientRejects               // with a bare reset, which comes from a firewall or a machine without the socket
	serverCloses
	serverResets
)

// endingOf classifies a packet with FIN or RST.
func endingOf(t Trail) ending {
	switch {
	case t.sender() == server && t.has(RST):
		return serverResets
	case t.sender() == server:
		return serverCloses
	case !t.has(RST):
		return clientCloses
	case t.has(ACK):
		return clientAborts
	}
	return clientRejects
}

// exchange is the last request of a connection that has ended, and what the server has sent for it.
type exchange struct {
	request Trail
	ack     Trail // the server's first for the request; may be nil
	reply   Trail // the server's first data, if it came before the end; may be nil
	ending  ending
	ended   time.Time
}

// unanswered finds a connection that has ended after a request, and before the client has acknowledged any reply.
func (c *Conn) unanswered(earlier history) *stall {
	x, ok := c.unfinishedExchange()
	if !ok {
		return nil
	}
	s := stallAt(Request, x.request)
	switch {
	case x.reply != nil && x.ending == clientRejects:
		s.stage, s.lost, s.end = Reply, x.reply, EndRefused
	case x.reply != nil:
		return nil
	case x.ack != nil && x.ending == clientRejects:
		s.stage, s.lost, s.end = RequestAck, x.ack, EndRefused
	case x.ending == serverResets:
		s.end = EndRefused
	case x.cancelled():
		return nil
	case x.ack == nil: // the request's trail tells where it was lost
	case earlier.serverReplies:
		s.end = EndIgnored
	case x.ending == clientCloses && !c.hasSent(server, flagged(FIN)): // a server that only listens is about to close
		s.end, s.since = EndIgnored, x.ended.Add(retransmitTimeout-AnswerTimeout)
	default: // the server only listens
		return nil
	}
	return s
}

// cancelled reports whether the client has ended the connection without waiting for a reply.
func (x exchange) cancelled() bool {
	byClient := x.ending != serverCloses && x.ending != serverResets
	return byClient && x.ended.Sub(x.request.began()) < AnswerTimeout
}

// unfinishedExchange returns the exchange of a complete connection that has ended without an acknowledged reply.
func (c *Conn) unfinishedExchange() (exchange, bool) {
	end := slices.IndexFunc(c.packets, flagged(FIN|RST))
	if !c.complete || end < 0 {
		return exchange{}, false
	}
	request, answer := c.lastOf(client, Trail.hasData), c.lastOf(server, flagged(SYN))
	if request == nil || answer == nil || c.acknowledgesReply(answer) {
		return exchange{}, false
	}
	x := exchange{request: request, ending: endingOf(c.packets[end]), ended: c.packets[end].began()}
	if acks := c.acksOf(client, request.seq()); acks != nil {
		x.ack = acks[0]
	}
	if replies := c.sentBy(server, Trail.hasData); replies != nil && !replies[0].began().After(x.ended) {
		x.reply = replies[0]
	}
	return x, true
}

// acknowledgesReply reports whether the client has acknowledged any data after the server's SYN.
func (c *Conn) acknowledgesReply(syn Trail) bool {
	withoutData := syn.seq() + 1
	if c.hasSent(server, flagged(FIN)) {
		withoutData++ // a FIN counts as a byte
	}
	return c.hasSent(client, func(t Trail) bool { return t.has(ACK) && after(t.first().Ack, withoutData) })
}
