package tc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// flow returns a UDP socket of task a that sends to one of b, by an address of b.
func (w world) flow(to string) (client, server net.Conn) {
	w.Helper()
	err := nl.Do(w.prefix+"b", func() (err error) { server, err = net.ListenUDP("udp", nil); return err })
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = server.Close() })
	at := net.JoinHostPort(to, fmt.Sprint(portOf(server)))
	if err := nl.Do(w.prefix+"a", func() (err error) { client, err = net.Dial("udp", at); return err }); err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = client.Close() })
	return client, server
}

// report sends talkRounds datagrams without answers, and checks that each arrives as it was.
func (w world) report(client, server net.Conn) {
	w.Helper()
	buf := make([]byte, 2000)
	for i := range talkRounds {
		msg := bytes.Repeat([]byte{byte(i)}, (talkRounds-1-i)*7)
		_, werr := client.Write(msg)
		derr := server.SetReadDeadline(time.Now().Add(time.Minute))
		n, rerr := server.Read(buf)
		if err := errors.Join(werr, derr, rerr); err != nil || !bytes.Equal(buf[:n], msg) {
			w.Fatalf("datagram %d of %d bytes to %s: %d arrive: %v", i, len(msg), client.RemoteAddr(), n, err)
		}
	}
}

// TestDatagramsWithoutAnswers: they pass by the rules on both nodes.
func TestDatagramsWithoutAnswers(t *testing.T) {
	onEachKernel(t, func(t *testing.T, lacks Lacks) {
		c, bypass := buildLacking(t, true, lacks), !lacks.Here().Bypass
		c.addIPv6()
		c.settle()
		for _, to := range []string{addrB, addrVIP, addrB6, addrVIP6} {
			client, server := c.flow(to)
			c.skips(map[string]bool{"net1": true, "host1": bypass, "host2": false, "net2": true}, func() { c.report(client, server) })
		}
	}, "6.1")
}

// TestDatagramsObey: a flow without answers follows conntrack, the routes and the host's firewall.
func TestDatagramsObey(t *testing.T) {
	c := buildLacking(t, true, Lacks{})
	const wall = `ip netns exec @%s nft 'add table ip wall
		add chain ip wall c { type filter hook %s priority 0; meta l4proto udp drop; }'`
	const noWall = `ip netns exec @%s nft delete table ip wall`
	const forget = "; ip netns exec @net2 conntrack -F"
	for _, change := range [][2]string{
		{fmt.Sprintf(wall, "host1", "output"), fmt.Sprintf(noWall, "host1")},
		{fmt.Sprintf(wall, "net2", "forward") + forget, fmt.Sprintf(noWall, "net2")},
		{"ip -n @net1 route replace blackhole " + addrB, "true"},
	} {
		client, server := c.flow(addrVIP)
		c.skips(map[string]bool{"net1": true}, func() { c.report(client, server) })
		c.sh("%s", change[0])
		c.stops(client, server, change[0])
		for range talkRounds { // a refused datagram doesn't open the way for the next
			if _, err := client.Write([]byte("refused")); err != nil {
				t.Fatal(err)
			}
		}
		_ = server.SetReadDeadline(time.Now().Add(hold))
		if got, _ := io.ReadAll(server); bytes.Contains(got, []byte("refused")) { // it reads until the deadline
			t.Errorf("%s: %d bytes arrive", change[0], len(got))
		}
		c.sh("%s", change[1])
	}
}
