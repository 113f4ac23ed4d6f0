package integration

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// relay listens on the laptops' loopback. It carries each connection to the address that target returns, unless that is "".
func (s site) relay(addr string, target func(net.Conn) string) {
	s.Helper()
	underlay := "shoal-" + s.Name + "-underlay"
	var ln net.Listener
	s.must(nl.Do(underlay, func() (err error) { ln, err = new(net.ListenConfig).Listen(s.Context(), "tcp", addr); return err }))
	s.Cleanup(func() { _ = ln.Close() })
	carry := func(in net.Conn) { // ends with its client
		defer func() { _ = in.Close() }()
		var out net.Conn
		to := target(in)
		if nl.Do(underlay, func() (err error) { out, err = new(net.Dialer).DialContext(s.Context(), "tcp", to); return err }) != nil {
			return
		}
		go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
		_, _ = io.Copy(in, out)
	}
	go func() { // ends with the listener
		for in, err := ln.Accept(); err == nil; in, err = ln.Accept() {
			go carry(in)
		}
	}()
}

// testRemoteWays: a laptop reaches the cluster through a NAT and through a proxy.
func testRemoteWays(t *testing.T, s site) {
	needContainers(t, "docker")
	l := s.laptop()
	s.relay("127.0.0.9:2377", func(net.Conn) string { return s.addrOf("node1") + ":2377" })
	l.must("shoal context add --addr 127.0.0.9 prod %s", s.ok("node1", "shoal user create -q behind"))
	l.must("shoal context docker prod")
	l.shows("tcp://127.0.0.9:2377", "docker context inspect prod")
	l.shows("node1", "docker --context prod node ls")

	var tunnels atomic.Int32
	s.relay("127.0.0.9:3128", func(c net.Conn) string {
		r, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil || r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic YW5hOnB3" {
			_, _ = io.WriteString(c, "HTTP/1.1 407 No\r\n\r\n")
			return ""
		}
		tunnels.Add(1)
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
		return r.Host
	})
	invitation := s.ok("node1", "shoal user update -q --invite behind")
	for _, c := range []struct {
		line, want string
		tunnels    bool
	}{
		{"HTTPS_PROXY=http://ana:pw@127.0.0.9:3128 shoal context add far " + invitation, "Added", true},
		{"https_proxy=ana:pw@127.0.0.9:3128 shoal --context far node ls", "node1", true},
		{"HTTPS_PROXY=http://ana:pw@127.0.0.9:3128 NO_PROXY=172.30.0.0/16 shoal --context far node ls", "node1", false},
		{"HTTPS_PROXY=http://ana:wrong@127.0.0.9:3128 shoal --context far node ls", "connecting directly", false},
	} {
		before := tunnels.Load()
		if out, err := l.shell(c.line); err != nil || !strings.Contains(out, c.want) || (tunnels.Load() > before) != c.tunnels {
			t.Errorf("%.70s: %v, with %d tunnels: %s", c.line, err, tunnels.Load()-before, out)
		}
	}
}
