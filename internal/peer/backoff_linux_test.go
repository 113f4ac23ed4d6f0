package peer

import (
	"crypto/tls"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

// from is a connection that seems to come from another address.
type from struct {
	*tls.Conn
	addr string
}

func (f from) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.addr)) }

func TestBackoffIsLimitedOnlyInTheMesh(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for addr, want := range map[string]bool{"240.85.0.2:2377": true, "192.0.2.1:2377": false} {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		raw, err := c.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		(&Conn{Conn: from{tls.Client(c, &tls.Config{}), addr}}).FitMesh()
		var most, linear int
		err = raw.Control(func(fd uintptr) {
			most, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMax) // older kernels lack it
			linear, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS)
		})
		if limited := most == 1000 || linear == 1; err != nil || limited != want {
			t.Errorf("%s: longest timeout %d ms, linear %d: %v", addr, most, linear, err)
		}
	}
}
