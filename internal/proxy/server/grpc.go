package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// grpcFaults are the statuses of gRPC that blame the server: UNKNOWN, INTERNAL, UNAVAILABLE and DATA_LOSS.
var grpcFaults = []string{"2", "13", "14", "15"}

// isGRPC reports whether a request is a call of gRPC, which needs HTTP/2 up to the replica. gRPC-Web doesn't.
func isGRPC(r *http.Request) bool {
	if r.ProtoMajor != 2 {
		return false
	}
	rest, ok := strings.CutPrefix(r.Header.Get("Content-Type"), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// sendGRPC sends the request to a replica over HTTP/2 without TLS, and passes its response on. It reports whether the
// call's status blames the server.
func (x *exchange) sendGRPC(to choice) (failed bool, err error) {
	ctx, cancel := context.WithCancel(x.r.Context())
	defer cancel()
	url := *x.r.URL
	url.Scheme, url.Host = "http", to.addr.String()
	req := &http.Request{
		Method: x.r.Method, URL: &url, Host: x.r.Host, Header: http.Header{}, ContentLength: x.r.ContentLength,
	}
	x.eachHeader(req.Header.Add)
	if req.Header["User-Agent"] == nil {
		req.Header.Set("User-Agent", "") // or net/http would add its own
	}
	if x.body != nil {
		body := &callBody{body: x.body}
		defer body.Close()
		req.Body = body
	}
	resp, err := to.transport(x.cfg.Limits).RoundTrip(req.WithContext(ctx))
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusOK {
		return false, errors.New("invalid status " + resp.Status)
	}
	defer x.follow(to.replica, cancel)()
	// A response of length 0 has its status in the headers. relay sends it as one frame, as gRPC requires.
	err = x.relay(resp, false)
	return slices.Contains(grpcFaults, cmp.Or(resp.Trailer.Get("Grpc-Status"), resp.Header.Get("Grpc-Status"))), err
}

// transport returns the client for the replica's gRPC calls.
func (r *replica) transport(limits Limits) *http.Transport {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.grpc != nil {
		return r.grpc
	}
	r.grpc = &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true, IdleConnTimeout: idleTime,
		MaxResponseHeaderBytes: maxHeaderBytes,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			to, err := netip.ParseAddrPort(addr)
			if err != nil {
				return nil, err
			}
			c, err := r.dial(ctx, to, 2*limits.Reach) // all calls share it, so it gets time for a second SYN
			if err != nil {
				return nil, err
			}
			return c, nil
		},
	}
	r.grpc.Protocols.SetUnencryptedHTTP2(true)
	return r.grpc
}

// callBody lends the request's body to one attempt. http.Transport closes it after any failure, but a body that
// wasn't read must stay open for the next replica.
type callBody struct {
	body *clientBody

	mu           sync.Mutex
	read, closed bool
}

func (b *callBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	closed := b.closed
	b.read = b.read || !closed
	b.mu.Unlock()
	if closed {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.body.Read(p)
}

func (b *callBody) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed = true; b.read {
		b.body.stop()
	}
	return nil
}
