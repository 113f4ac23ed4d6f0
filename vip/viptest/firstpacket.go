package viptest

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/spec"
)

// testFirstDatagram: a flow's first datagram may be fragmented, or too big for the way to the replica.
func testFirstDatagram(t *testing.T, l *lab) {
	l.service(2, 101)
	l.converge()
	large := strings.Repeat("x", 1900)
	for _, from := range []string{l.client(), l.ns[1]} {
		c, err := dial(from, "udp", 0, l.at(2), port)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, got, err := ask(c, large, soon); got != large {
			t.Errorf("from %s: %d of %d bytes come back: %v", from, len(got), len(large), err)
		}
		_ = c.Close()
	}

	family := map[bool]string{false: "-4", true: "-6"}[l.v6]
	Sh(t, "ip -n "+l.world.ns()+" link set v1 mtu 1300")
	Sh(t, "ip "+family+" -n "+l.world.ns()+" route add default dev v1") // as a network's way out
	c, err := dial(l.client(), "udp", 0, l.at(2), port)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if _, _, _, err := ask(c, large[:1400], soon); !errors.Is(err, unix.EMSGSIZE) {
		t.Errorf("a datagram that is too big for the way: %v, want the client told", err)
	}
}

// reset ends a connection at once, so that its port is free.
func reset(t *testing.T, c *tcp) {
	t.Helper()
	if err := errors.Join(c.Conn.(*net.TCPConn).SetLinger(0), c.Close()); err != nil {
		t.Fatal(err)
	}
}

// testPortAgain: a client that uses its few ports again and again reaches a new replica.
func testPortAgain(t *testing.T, l *lab) {
	round := func() (reached map[string]int) {
		reached = map[string]int{}
		for from := 41000; from < 41006; from++ {
			c := mustOpen(t, l.client(), from, l.at(2))
			reached[c.id]++
			reset(t, c)
		}
		return reached
	}
	l.service(2, 101)
	l.converge()
	round()
	l.service(2, 101, 102)
	l.converge()
	if reached := round(); reached["2"] != 3 {
		t.Errorf("6 connections from the same ports went to %v, want 3 each", reached)
	}
}

// testLeastConn: connections count while they are open, whichever way they end.
func testLeastConn(t *testing.T, l *lab) {
	if !slices.Contains(l.h.can(), spec.BalanceLeastConn) {
		return
	}
	l.service(2, 101, 102)
	l.options(2, spec.Balance{Mode: spec.BalanceLeastConn})
	l.converge()
	at := map[string][]*tcp{}
	open := func(n int) {
		for range n {
			c := mustOpen(t, l.client(), 0, l.at(2))
			if err := c.echo("counted"); err != nil {
				t.Fatal(err)
			}
			at[c.id] = append(at[c.id], c)
		}
	}
	open(8)
	for how, end := range map[string]func(*tcp){"reset": func(c *tcp) { reset(t, c) }, "closed": func(c *tcp) { _ = c.Close() }} {
		for _, c := range at["1"] {
			end(c)
		}
		at["1"] = nil
		if open(4); len(at["1"]) != 4 {
			t.Errorf("after the connections to one replica were %s, it got %d of 4 new ones", how, len(at["1"]))
		}
	}
}
