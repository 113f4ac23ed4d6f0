package nodeapi

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"sync"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/peer"
)

// ServeHTTP serves a call for this node, and passes one for another node on to it.
func (a *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	target, self := r.Header.Get(peer.NodeHeader), a.cfg.Self().NodeID
	if target == "" || target == self {
		if access.Of(r.Header).User != "" {
			a.forUsers.ServeHTTP(w, r)
		} else {
			if r.URL.Path == rpc.NodeVolumeExportProcedure { // gzip is slower than the network between nodes
				r.Header.Del("Connect-Accept-Encoding")
			}
			a.local.ServeHTTP(w, r)
		}
		return
	}
	if c := peer.CallerFrom(r.Context()); c.Kind != peer.Local {
		// It would be made in this node's name.
		err := apierr.Precondition("this is node %s: send requests for node %s to that node", self, target)
		_ = connect.NewErrorWriter().Write(w, r, err)
		return
	}
	if _, err := a.cfg.Locate(target); err != nil {
		_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeUnavailable, err))
		return
	}
	forwardTo(target, a.cfg.Nodes).ServeHTTP(w, r)
}

// forwardTo passes calls on to a node.
func forwardTo(target string, to http.RoundTripper) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy := &httputil.ReverseProxy{
			Transport:     to,
			FlushInterval: -1,                                        // streams
			ErrorLog:      slog.NewLogLogger(slog.DiscardHandler, 0), // a client may leave at any time
			Rewrite: func(p *httputil.ProxyRequest) {
				p.Out.URL.Scheme, p.Out.URL.Host = "http", target
				if access.Of(p.In.Header).User != "" {
					p.Out.URL.Path, p.Out.URL.RawPath = peer.UserPrefix+p.In.URL.Path, ""
				}
				if p.In.ProtoMajor == 2 && p.Out.Body != nil {
					p.Out.Body = &forwardedBody{Reader: p.Out.Body, close: sync.OnceValue(p.In.Body.Close)}
				}
			},
			ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
				_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeUnavailable, fmt.Errorf("node %s does not answer: %w", target, err)))
			},
		}
		proxy.ServeHTTP(w, r)
	})
}

// forwardedBody is what a client sends to another node, until that node has answered or is
// lost. httputil.ReverseProxy ignores Close of a request's body, and waits for the client's
// next message before it passes on the end of an answer: a client that itself waits for the
// answer would wait forever. Over HTTP/2, Close doesn't wait, and ends a Read.
type forwardedBody struct {
	io.Reader
	close func() error
}

func (b *forwardedBody) Close() error { return b.close() }
