package integration

import (
	"bufio"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// echoConn is a connection from a task's namespace to the echo port of a service. It needs no agent.
type echoConn struct {
	site
	conn  net.Conn
	in    *bufio.Reader
	netns string
	to    netip.AddrPort
}

func (s site) echoFrom(node, task, service string) *echoConn {
	s.Helper()
	vip, err := netip.ParseAddr(s.ok("node1", "shoal exec %s dig +short %s", task, service))
	if err != nil {
		s.Fatal(err)
	}
	netns, to := s.askerIn(node, task, "").netns, netip.AddrPortFrom(vip, 9000)
	conn, err := nl.Dial(s.Context(), netns, "tcp", to)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = conn.Close() })
	c := &echoConn{s, conn, bufio.NewReader(conn), netns, to}
	c.echo(1)
	return c
}

// echo sends about so many bytes, and waits for them. Datagrams of all sizes must then take the same path.
func (c *echoConn) echo(size int) {
	c.Helper()
	const perLine = 4000
	if err := c.conn.SetDeadline(time.Now().Add(slow(20 * time.Second))); err != nil {
		c.Fatal(err)
	}
	for ; size > 0; size -= perLine {
		text := strings.Repeat("x", min(size, perLine))
		if _, err := c.conn.Write([]byte(text + "\n")); err != nil {
			c.Fatalf("the connection to %s is gone: %v", c.conn.RemoteAddr(), err)
		}
		if line, err := c.in.ReadString('\n'); err != nil || !strings.Contains(line, text) {
			c.Fatalf("the connection to %s answers with %d bytes: %v", c.conn.RemoteAddr(), len(line), err)
		}
	}
	tries := 1
	if slices.ContainsFunc(c.Sites, func(r lab.Router) bool { return r.Loss > 0 }) {
		tries = 5 // the lab itself loses one exchange in 25
	}
	var err error
	for range tries {
		if err = c.askByUDP(c.netns, c.to, slow(20*time.Second)/time.Duration(tries)); err == nil {
			break
		}
	}
	if err != nil {
		c.Fatalf("UDP to %s: %v", c.to, err)
	}
}

// stdoutOf runs a program, and returns what it has printed.
func stdoutOf(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).Output()
	return string(out), err
}
