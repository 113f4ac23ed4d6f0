package dns

import (
	"context"
	"time"

	mdns "github.com/miekg/dns"
)

// besideTimeout bounds a question to [Asker.Beside], which answers its own names at once.
const besideTimeout = time.Second

// beside asks the name server of the asker's runtime, and returns nil unless that knows the name.
// Answers aren't cached: Docker gives them 10 minutes, whatever becomes of the container.
func (s *Server) beside(ctx context.Context, a *Asker, req *mdns.Msg) *mdns.Msg {
	server := a.Beside()
	if !server.IsValid() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, besideTimeout)
	defer cancel()
	conn, err := s.cfg.Dial(ctx, a.Netns, "udp", server)
	if err != nil {
		return nil
	}
	defer conn.Close()
	q := new(mdns.Msg).SetQuestion(req.Question[0].Name, req.Question[0].Qtype).SetEdns0(maxUDP, false)
	got, _, err := new(mdns.Client).ExchangeWithConnContext(ctx, q, &mdns.Conn{Conn: conn})
	if err != nil || got.Rcode != mdns.RcodeSuccess || got.Truncated {
		return nil
	}
	m := reply(req)
	m.Answer, m.Ns = got.Answer, got.Ns
	return m
}
