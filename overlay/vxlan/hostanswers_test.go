package vxlan

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// A server on all addresses answers from the address that the client has asked, whichever of the node's that is.
func TestNodeAnswersFromTheAskedAddress(t *testing.T) {
	needKernel(t)
	link6 := spec.EgressPrefix6.Addr().Next()
	for network, c := range map[string]struct {
		link   netip.Prefix
		others []string
	}{
		"udp4": {netip.MustParsePrefix("169.254.176.1/30"), []string{"192.0.2.1", "198.51.100.1"}},
		"udp6": {netip.PrefixFrom(link6, 126), []string{"2001:db8::1", "2001:db8:1::1"}},
	} {
		t.Run(network, func(t *testing.T) {
			prefix := nltest.Prefix(t, network)
			host, client, flags := prefix+"host", prefix+"client", ""
			if c.link.Addr().Is6() {
				flags = "nodad"
			}
			nltest.Add(t, host)
			nltest.Add(t, client)
			nltest.Join(t, host, "sho1", client, "out")
			run(t, "ip -n %s link set lo up", host)
			run(t, "ip -n %s link set sho1 up", host)
			run(t, "ip -n %s link set out up", client)
			run(t, "ip -n %s addr add %s dev sho1 %s", host, c.link, flags)
			run(t, "ip -n %s addr add %s/%d dev out %s", client, c.link.Addr().Next(), c.link.Bits(), flags)
			run(t, "ip -n %s route add default via %s", client, c.link.Addr())
			for _, a := range c.others {
				run(t, "ip -n %s addr add %s dev lo %s", host, a, flags)
			}
			in := func(netns string, f func() error) {
				t.Helper()
				if err := nl.Do(netns, f); err != nil {
					t.Fatal(err)
				}
			}
			listen := func(netns string) (conn *net.UDPConn) {
				in(netns, func() (err error) {
					conn, err = net.ListenUDP(network, &net.UDPAddr{Port: 5151})
					return err
				})
				t.Cleanup(func() { _ = conn.Close() })
				_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
				return conn
			}
			in(host, membersRules(overlay.Members{Table: "members", Port: 4789}).Write)
			server, asker := listen(host), listen(client)
			pass := func(from, to *net.UDPConn, dest netip.AddrPort) netip.AddrPort {
				t.Helper()
				if _, err := from.WriteToUDPAddrPort([]byte("hello"), dest); err != nil {
					t.Fatal(err)
				}
				_, source, err := to.ReadFromUDPAddrPort(make([]byte, 16))
				if err != nil {
					t.Fatal(err)
				}
				return source
			}
			for _, a := range append(c.others, c.link.Addr().String()) {
				asked := netip.AddrPortFrom(netip.MustParseAddr(a), 5151)
				for range 2 {
					if got := pass(server, asker, pass(asker, server, asked)); got != asked {
						t.Errorf("asked %s, and %s answered", asked, got)
					}
				}
			}
		})
	}
}
