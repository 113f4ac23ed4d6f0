package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"
)

// A manager can't tell by itself whether others reach its control port. So it asks another node to knock there.

const (
	knockHeader = "Shoal-Knock-At"
	// knockTime outlasts the loss of one packet.
	knockTime = 1200 * time.Millisecond
)

// Connect opens a TCP connection, without TLS, to another node. Unsent bytes are dropped when it is closed, and it ends
// within seconds if the other machine is gone.
func (p *Peer) Connect(ctx context.Context, addr string) (net.Conn, error) {
	c, err := Dialer(WithOrigin(ctx, p.cfg.Origin), dialTimeout).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		err = errors.Join(tcp.SetLinger(0), watchMachine(tcp))
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// ServeKnock answers [Knock].
func (p *Peer) ServeKnock(w http.ResponseWriter, r *http.Request) {
	at, err := netip.ParseAddrPort(r.Header.Get(knockHeader))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	began := time.Now()
	c, err := Dialer(WithOrigin(r.Context(), p.cfg.Origin), knockTime).DialContext(r.Context(), "tcp", at.String())
	switch {
	case err == nil:
		_ = c.Close()
	case time.Since(began) > knockTime*3/2:
		http.Error(w, "this node is too busy to tell", http.StatusServiceUnavailable)
	default:
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
}

// Knock asks a node to connect to a manager's control address, and reports whether that has failed. An error means that
// the node can't tell. c calls nodes by their IDs.
func Knock(ctx context.Context, c *http.Client, node string, at netip.AddrPort) (closed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*knockTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node+KnockPath, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set(knockHeader, at.String())
	resp, err := c.Do(req)
	if err != nil {
		return false, err
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusBadGateway {
		return false, fmt.Errorf("node %s answered %s", node, resp.Status)
	}
	return resp.StatusCode == http.StatusBadGateway, nil
}

// DialTCP opens the TCP connection that a context without [WithDialer] would get.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return Dialer(ctx, dialTimeout).DialContext(ctx, "tcp", addr)
}
