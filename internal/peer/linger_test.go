package peer

import (
	"crypto/tls"
	"net"
	"net/http"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/spec"
)

// TestClosedConnectionSendsNothingMore: with a linger time of 0, the kernel drops what a closed connection
// hasn't delivered (socket(7)). So a request that was given up can't reach a manager later.
func TestClosedConnectionSendsNothingMore(t *testing.T) {
	root := newRoot(t, "cluster", nil)
	leader := serve(t, Config{Credentials: certified(t, root, Subject{ID: "boss", Role: spec.RoleManager})})
	p := New(Config{Credentials: certified(t, root, Subject{ID: "other", Role: spec.RoleManager})})
	defer p.Close()
	c, err := p.Managers().Transport.(*http.Transport).DialContext(t.Context(), "tcp", leader.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	raw, err := c.(*Conn).Conn.(*tls.Conn).NetConn().(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Control(func(fd uintptr) {
		l, err := unix.GetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER)
		if err != nil || l.Onoff == 0 || l.Linger != 0 {
			t.Errorf("SO_LINGER is %+v (%v), want it on, with 0 s", l, err)
		}
	}); err != nil {
		t.Fatal(err)
	}
}
