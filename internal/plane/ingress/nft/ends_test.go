package nft

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
)

// TestEnds: a replica on another node gets the packets that can't start a connection: a client's FIN,
// its reset, and a router's ICMP error.
func TestEnds(t *testing.T) {
	each(t, func(t *testing.T, l *lab) {
		l.replicas(2)
		entry, replica := l.nodes[0], l.nodes[1].taskNetns()
		connect := func(t *testing.T, from, to string) *tcpConn {
			c, err := open(from, 0, to, published)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			return c
		}

		// The link from far to its router has the usual MTU, but the router's route back has a smaller one.
		far := l.prefix + "far"
		nltest.Add(t, far)
		run(t, "ip -n %s link add far up type veth peer u0 netns %s", l.client, far)
		run(t, "ip -n %s link set u0 up", far)
		run(t, "ip netns exec %s sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1", l.client)
		for _, v := range []struct{ name, entry, client, router, far, bits, flags string }{
			{"ipv4", entry.addr.String(), client.String(), "198.51.100.1", "198.51.100.2", "24", ""},
			{"ipv6", entry.addr6.String(), client6.String(), "fd93::1", "fd93::2", "64", "nodad"},
		} {
			run(t, "ip -n %s addr add %s/%s dev far %s", l.client, v.router, v.bits, v.flags)
			run(t, "ip -n %s addr add %s/%s dev u0 %s", far, v.far, v.bits, v.flags)
			run(t, "ip -n %s route add default via %s", far, v.router)
			run(t, "ip -n %s route add %s dev far mtu lock 1300", l.client, v.far)
			run(t, "ip -n %s route add %s via %s", entry.ns, v.far, v.client)

			t.Run(v.name+"/reset", func(t *testing.T) {
				c := connect(t, l.client, v.entry)
				if err := errors.Join(c.Conn.(*net.TCPConn).SetLinger(0), c.Close()); err != nil {
					t.Fatal(err)
				}
				for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
					left := run(t, "ip netns exec %s ss -Htn state established dst [%s]", replica, v.client)
					if left == "" {
						break
					} else if time.Since(start) > soon {
						t.Fatalf("the replica still has the connection: %s", left)
					}
				}
			})
			t.Run(v.name+"/FIN", func(t *testing.T) {
				c := connect(t, l.client, v.entry)
				if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
					t.Fatal(err)
				}
				if _, err := c.r.ReadByte(); !errors.Is(err, io.EOF) {
					t.Errorf("the replica doesn't close its side: %v", err)
				}
			})
			t.Run(v.name+"/too_big", func(t *testing.T) {
				if err := connect(t, far, v.entry).echo(strings.Repeat("x", 20_000)); err != nil {
					t.Errorf("over a path with a smaller MTU: %v", err)
				}
			})
		}
	})
}
