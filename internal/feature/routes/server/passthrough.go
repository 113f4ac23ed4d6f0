package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/pires/go-proxyproto"
)

// passThrough connects a client of TLS with a replica, which has the certificate. The connection counts as one request.
func (s *Server) passThrough(p *peer, host string, to *route) {
	defer p.Close()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	r := &http.Request{Method: http.MethodConnect, Proto: "TLS", Host: host, URL: &url.URL{}}
	x := s.newExchange(p, r.WithContext(ctx))
	x.route, x.port, x.unopened = to, to.Port, true
	p.requests.Add(1)
	defer x.record()
	if x.status = x.refusal(); x.status != 0 {
		return
	}
	if !x.tryReplicas() {
		x.status = x.failure()
	}
}

// sendUnopened passes the client's connection to a replica, and returns when that has ended.
func (x *exchange) sendUnopened(to choice) error {
	c, err := x.connect(to)
	if err != nil {
		return err
	}
	defer c.Close()
	if x.route.options.ProxyProtocol {
		source := net.TCPAddrFromAddrPort(x.peer.source)
		source.IP = x.client.AsSlice()
		if _, err := proxyproto.HeaderProxyFromAddrs(2, source, net.TCPAddrFromAddrPort(x.peer.local)).WriteTo(c); err != nil {
			return unsentError{err}
		}
	}
	x.status, x.latency = http.StatusSwitchingProtocols, time.Since(x.begun)
	x.splice(x.peer, struct{ io.Reader }{x.peer}, c)
	return nil
}
