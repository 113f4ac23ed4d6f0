package integration

import (
	"bufio"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/nl"
)

// echoConn is a connection from a task's namespace to the echo port of a service. It needs no agent.
type echoConn struct {
	site
	conn net.Conn
	in   *bufio.Reader
}

func (s site) echoFrom(node, task, service string) *echoConn {
	s.Helper()
	vip, err := netip.ParseAddr(s.ok("node1", "shoal exec %s dig +short %s", task, service))
	if err != nil {
		s.Fatal(err)
	}
	conn, err := nl.Dial(s.Context(), s.askerIn(node, task, "").netns, "tcp", netip.AddrPortFrom(vip, 9000))
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = conn.Close() })
	c := &echoConn{s, conn, bufio.NewReader(conn)}
	c.echo(1)
	return c
}

// echo sends about so many bytes, and waits for them.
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
}

// stdoutOf runs a program, and returns what it has printed.
func stdoutOf(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).Output()
	return string(out), err
}
