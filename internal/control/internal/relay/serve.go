package relay

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/shoalnet/shoal/internal/peer"
)

// perNode bounds the connections that one node has through another. The leader counts them as the relay's until
// they have shown a certificate.
const perNode = 4

// Server connects nodes to the leader that its own node follows, and to nothing else.
type Server struct {
	// Leader returns that leader's control address, or "".
	Leader  func() string
	Connect func(ctx context.Context, addr string) (net.Conn, error)

	mu   sync.Mutex
	open map[string]int // by node
}

// ServeHTTP copies the request's body to the leader, and the leader's bytes to the answer, until either ends.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	to, node := r.Header.Get(targetHeader), peer.CallerFrom(r.Context()).ID
	if to == "" || to != s.Leader() {
		http.Error(w, "this node follows no leader at that address", http.StatusConflict)
		return
	}
	defer s.count(node, -1)
	if s.count(node, 1) > perNode {
		http.Error(w, "too many relayed connections", http.StatusTooManyRequests)
		return
	}
	leader, err := s.Connect(r.Context(), to)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = io.Copy(leader, r.Body)
		_ = leader.Close()
	})
	out := flushing{w}
	_, _ = out.Write(nil) // the header tells the node that it is connected
	_, _ = io.Copy(out, leader)
	_ = leader.Close()
	_ = r.Body.Close()
	wg.Wait()
}

// count changes the number of a node's connections, and returns it.
func (s *Server) count(node string, by int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]int{}
	}
	s.open[node] += by
	n := s.open[node]
	if n == 0 {
		delete(s.open, node)
	}
	return n
}

// flushing sends each write at once.
type flushing struct{ w http.ResponseWriter }

func (f flushing) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(f.w).Flush()
}
