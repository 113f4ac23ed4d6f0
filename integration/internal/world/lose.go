package world

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"

	"github.com/shoalnet/shoal/internal/peer"
)

// change matches the paths of the managers' calls that change the cluster.
var change = regexp.MustCompile(`Control/(Create|Update|Remove|Replace|Move|Connect|Disconnect|Rotate)`)

// LosingSocket returns a socket that leads to a node's agent, and loses the answer to the first change. A world has
// one such socket at a time.
func (w *World) LosingSocket(n *Node) (socket string, stop func(), err error) {
	socket = filepath.Join(w.Dir, "losing.sock")
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return "", nil, err
	}
	type connKey struct{}
	var lost atomic.Bool
	agent := peer.UnixClient(n.Socket())
	server := &http.Server{
		Protocols:   &http.Protocols{},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		Handler: &httputil.ReverseProxy{
			Transport: agent.Transport, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "shoal"}) },
			ModifyResponse: func(r *http.Response) error {
				if change.MatchString(r.Request.URL.Path) && !lost.Swap(true) {
					return errors.New("lost")
				}
				return nil
			},
			ErrorHandler: func(_ http.ResponseWriter, r *http.Request, _ error) {
				if r.Context().Err() == nil {
					r.Context().Value(connKey{}).(net.Conn).Close()
				}
			},
		},
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(ln) })
	return socket, func() {
		server.Close()
		wg.Wait()
		agent.CloseIdleConnections()
	}, nil
}
