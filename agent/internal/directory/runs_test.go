package directory

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestNewRunGetsNewConnection(t *testing.T) {
	h2 := &http.Protocols{}
	h2.SetUnencryptedHTTP2(true)
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.Config.Protocols = h2
	node.Start()
	defer node.Close()

	var dialed []string
	next := &http.Transport{Protocols: h2, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		id, _, _ := net.SplitHostPort(addr)
		dialed = append(dialed, id)
		return new(net.Dialer).DialContext(ctx, network, node.Listener.Addr().String())
	}}
	defer next.CloseIdleConnections()
	for _, epoch := range []uint64{1798542978, 1798542978, 1798542990, 1798542990} {
		c := http.Client{Transport: perRun{next, func(string) uint64 { return epoch }}}
		resp, err := c.Get("http://far/")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if !slices.Equal(dialed, []string{"far", "far"}) {
		t.Errorf("two calls to each of two runs have dialed %q, want one connection for each run", dialed)
	}
}
