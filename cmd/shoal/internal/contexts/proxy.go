package contexts

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"golang.org/x/net/http/httpproxy"
	"golang.org/x/net/proxy"

	"github.com/shoalnet/shoal/internal/peer"
)

const (
	proxyWait  = 10 * time.Second // for a proxy's connection to a manager
	directWait = 2 * time.Second
)

// route opens connections to managers as $HTTPS_PROXY and $NO_PROXY say.
type route struct {
	warn io.Writer
	once sync.Once
}

// with returns a context whose connections to managers take the route.
func (r *route) with(ctx context.Context) context.Context { return peer.WithDialer(ctx, r.dial) }

// dial connects directly if the proxy fails, because many proxies don't reach a cluster that their clients do.
func (r *route) dial(ctx context.Context, addr string) (net.Conn, error) {
	direct := &net.Dialer{Timeout: directWait}
	via, err := httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: "https", Host: addr})
	if via == nil || err != nil {
		return direct.DialContext(ctx, "tcp", addr)
	}
	conn, failed := through(ctx, via, addr)
	if failed == nil || ctx.Err() != nil {
		return conn, failed
	}
	if conn, err = direct.DialContext(ctx, "tcp", addr); err != nil {
		return nil, fmt.Errorf("through the proxy %s of $HTTPS_PROXY: %w; without it: %w", via.Host, cause(failed), cause(err))
	}
	r.once.Do(func() {
		fmt.Fprintf(r.warn, "warning: connecting directly, because the proxy %s doesn't reach %s (%v): add the managers "+
			"to $NO_PROXY\n", via.Host, addr, cause(failed))
	})
	return conn, nil
}

// through has a proxy connect to an address.
func through(ctx context.Context, via *url.URL, addr string) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, proxyWait)
	defer cancel()
	direct := &net.Dialer{Timeout: directWait}
	switch via.Scheme {
	case "http":
		conn, err = direct.DialContext(ctx, "tcp", net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), "80")))
	case "https":
		conn, err = (&tls.Dialer{NetDialer: direct}).DialContext(ctx, "tcp", net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), "443")))
	default:
		socks, err := proxy.FromURL(via, direct)
		if d, ok := socks.(proxy.ContextDialer); ok {
			return d.DialContext(ctx, "tcp", addr)
		}
		return nil, fmt.Errorf("%w: use http, https or socks5", err)
	}
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = tunnel(conn, via, addr); !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// tunnel makes a connection to an HTTP proxy one to an address.
func tunnel(conn net.Conn, via *url.URL, addr string) error {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: addr}, Host: addr, Header: http.Header{}}
	if via.User != nil {
		password, _ := via.User.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(via.User.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	// The manager says nothing before the client's hello, so the reader takes only the proxy's answer.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyAnswer)), req) //nolint:bodyclose // its body is the tunnel
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("it answers %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return err
}

const maxProxyAnswer = 64 << 10 // bytes
