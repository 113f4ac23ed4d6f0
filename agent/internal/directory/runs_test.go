package directory

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestNewRunGetsNewConnection(t *testing.T) {
	h2 := &http.Protocols{}
	h2.SetUnencryptedHTTP2(true)
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Client", r.RemoteAddr)
	}))
	node.Config.Protocols = h2
	node.Start()
	defer node.Close()

	next := &http.Transport{Protocols: h2, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if id, _, _ := net.SplitHostPort(addr); id != "far" {
			return nil, fmt.Errorf("dialed %q", addr)
		}
		return new(net.Dialer).DialContext(ctx, network, node.Listener.Addr().String())
	}}
	defer next.CloseIdleConnections()
	runOf := map[string]uint64{} // by the connection's own address
	for _, epoch := range []uint64{1798542978, 1798542990} {
		c := http.Client{Transport: perRun{next, func(string) uint64 { return epoch }}}
		// net/http adds a connection to its pool in the background, so the next call may dial too.
		for calls, was := 0, uint64(0); was != epoch; calls++ {
			resp, err := c.Get("http://far/")
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			conn := resp.Header.Get("Client")
			if was = runOf[conn]; was != 0 && was != epoch {
				t.Fatalf("a call to run %d used a connection to run %d", epoch, was)
			}
			if runOf[conn] = epoch; calls == 100 {
				t.Fatal("each call gets a new connection")
			}
		}
	}
}
