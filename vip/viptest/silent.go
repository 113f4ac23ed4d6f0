package viptest

import (
	"net"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// testSilentNode: UDP flows leave a replica whose machine is silent or out of reach. They stay while only its agent is
// silent. TCP connections stay in both cases, until the node is dead.
func testSilentNode(t *testing.T, l *lab) {
	for _, mode := range []string{"", spec.BalanceLeastConn} {
		if mode != "" && !slices.Contains(l.h.can(), mode) {
			continue
		}
		for _, lost := range []spec.Peer{{Liveness: spec.PeerSuspect, Silent: true}, {Dark: true}} {
			loseNode(t, l, mode, lost)
		}
	}
}

func loseNode(t *testing.T, l *lab, mode string, lost spec.Peer) {
	// The first replica runs on n2.
	set := func(n2 spec.Peer, backends ...int) {
		l.service(2, backends...)
		l.options(2, spec.Balance{Mode: mode})
		n2.ID = "n2"
		l.view.Peers = []spec.Peer{{ID: "n1"}, n2}
		for i, e := range l.view.Endpoints {
			if slices.Contains(e.Addrs, l.at(101)) {
				l.view.Endpoints[i].Node = "n2"
			}
		}
		l.converge()
	}
	set(spec.Peer{}, 101)
	stream := mustOpen(t, l.client(), 0, l.at(2))
	flow := func(want string) net.Conn {
		u, err := dial(l.client(), "udp", 0, l.at(2), port)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { u.Close() })
		if got, _, _, err := ask(u, "hello", soon); err != nil || got != want {
			t.Fatalf("a new flow reached %q, want %s: %v", got, want, err)
		}
		return u
	}
	check := func(when string, u net.Conn, want string) {
		t.Helper()
		if got, _, _, err := ask(u, when, soon); err != nil || got != want {
			t.Fatalf("%s (mode %q, %+v): the flow reached %q, want %s: %v", when, mode, lost, got, want, err)
		}
		if err := stream.echo("on"); err != nil {
			t.Fatalf("%s (mode %q, %+v): the connection has ended: %v", when, mode, lost, err)
		}
	}
	u := flow("1")
	set(lost, 101)
	check("no other replica", u, "1")
	set(spec.Peer{Liveness: spec.PeerSuspect}, 101, 102)
	check("only the agent is silent", u, "1")
	set(lost, 101, 102)
	check("the node is lost", u, "2")
	set(spec.Peer{}, 101, -102)
	check("the node is back", u, "2")
	u = flow("1")
	set(lost, -101, 102)
	check("the node is lost again, in a drain", u, "2")
	set(spec.Peer{Liveness: spec.PeerDead}, 101, 102)
	if err := stream.echoWithin("dead", soon); err == nil {
		t.Fatal("a connection outlives its replica's node")
	}
}
