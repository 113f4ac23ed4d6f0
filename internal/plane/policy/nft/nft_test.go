package nft

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/spec"
)

// model says in the plainest way whether a connection is allowed.
type model struct {
	net      spec.Network
	services []spec.Service
}

func (m model) service(id string) *spec.Service {
	for i := range m.services {
		if m.services[i].ID == id {
			return &m.services[i]
		}
	}
	return nil
}

func (m model) listed(rules []string, peer end, proto string, port uint16) bool {
	for _, s := range rules {
		rule, want, _ := strings.Cut(s, ":")
		if want != "" && want != fmt.Sprint(port) && want != fmt.Sprintf("%d/%s", port, proto) {
			continue
		}
		switch {
		case strings.HasPrefix(rule, "network="):
			if rule == "network="+m.net.Name && !peer.outside {
				return true
			}
		case strings.HasPrefix(rule, "service="):
			if s := m.service(peer.service); s != nil && rule == "service="+s.Spec.Name {
				return true
			}
		case rule != "none":
			if peer.outside && netip.MustParsePrefix(rule).Contains(peer.addrs[0]) {
				return true
			}
		}
	}
	return false
}

func (m model) allows(from, to end, proto string, port uint16) bool {
	if from.service != "" && from.service == to.service {
		return true
	}
	deny := m.net.Policy == spec.PolicyDeny
	if s := m.service(from.service); s != nil && len(s.Spec.AllowTo) > 0 {
		if !m.listed(s.Spec.AllowTo, to, proto, port) {
			return false
		}
	} else if deny && to.outside {
		return false
	}
	if to.outside {
		return true
	}
	if s := m.service(to.service); s != nil && len(s.Spec.AllowFrom) > 0 {
		return m.listed(s.Spec.AllowFrom, from, proto, port)
	}
	return !deny
}

var services = []string{"svcaaaaaaaaa", "svcbbbbbbbbb", "svcccccccccc"}

// random returns a network's policy with services that have random rules.
func random(r *rand.Rand) model {
	m := model{net: network}
	if r.IntN(2) == 0 {
		m.net.Policy = spec.PolicyDeny
	}
	peers := []string{"service=a", "service=b", "service=c", "service=later", "network=app", "network=other", "192.0.2.0/24", "192.0.2.9/32", "0.0.0.0/0", "198.51.100.0/24", "10.0.0.0/8", "none"}
	list := func() (out []string) {
		for range r.IntN(4) {
			p := peers[r.IntN(len(peers))]
			if p == "none" {
				return []string{p}
			}
			if k := r.IntN(5); k < 2 {
				p += fmt.Sprintf(":%d", ports[k])
			} else if k == 2 {
				p += fmt.Sprintf(":%d/udp", udpPort)
			}
			out = append(out, p)
		}
		return out
	}
	for i, id := range services {
		m.services = append(m.services, spec.Service{ID: id, Spec: spec.ServiceSpec{Name: string(rune('a' + i)), AllowFrom: list(), AllowTo: list(), Networks: []spec.NetworkAttachment{{Network: network.ID}}}})
	}
	return m
}

// TestMatrix compares random policies with a plain model, by real connections between all ends.
func TestMatrix(t *testing.T) {
	needKernel(t)
	w := newWorld(t, services[0], services[0], services[1], services[2], services[2], "")
	r := seed(t)
	rounds, conns, passed := 8, 0, 0
	for round := range rounds {
		m := random(r)
		for node := range 2 {
			w.apply(node, w.view(node, m.net, m.services))
		}
		for _, from := range w.ends {
			for _, to := range w.ends {
				if from.name == to.name {
					continue
				}
				for _, p := range ports {
					check(t, w, m, from, to, "tcp", p, &conns, &passed)
				}
				check(t, w, m, from, to, "udp", udpPort, &conns, &passed)
			}
		}
		if t.Failed() {
			t.Fatalf("round %d: policy %q, services %+v", round, m.net.Policy, describe(m))
		}
	}
	t.Logf("%d connections, %d allowed", conns, passed)
	if passed < conns/10 || passed > conns*9/10 {
		t.Errorf("%d of %d connections were allowed: the policies test too little", passed, conns)
	}
}

func describe(m model) (out []string) {
	for _, s := range m.services {
		out = append(out, fmt.Sprintf("%s: from %v, to %v", s.Spec.Name, s.Spec.AllowFrom, s.Spec.AllowTo))
	}
	return out
}

func check(t *testing.T, w *world, m model, from, to end, proto string, port uint16, conns, passed *int) {
	t.Helper()
	*conns++
	want := m.allows(from, to, proto, port)
	if got := w.connect(from, to, proto, port, false); got != want {
		t.Errorf("%s (%s) → %s (%s) %s port %d: allowed: %t, want %t", from.name, from.service, to.name, to.service, proto, port, got, want)
	}
	if want {
		*passed++
	}
}

// TestBothFamilies: rules for services apply to IPv6 as well.
func TestBothFamilies(t *testing.T) {
	needKernel(t)
	w := newWorld(t, services[0], services[1])
	m := model{net: network}
	m.net.Policy = spec.PolicyDeny
	on := []spec.NetworkAttachment{{Network: network.ID}}
	m.services = []spec.Service{{ID: services[0], Spec: spec.ServiceSpec{Name: "a", Networks: on}},
		{ID: services[1], Spec: spec.ServiceSpec{Name: "b", Networks: on, AllowFrom: []string{"service=a:80", "[2001:db8::/32]:90"}}}}
	for node := range 2 {
		w.apply(node, w.view(node, m.net, m.services))
	}
	a, b, out := w.ends[0], w.ends[1], w.ends[2]
	for _, c := range []struct {
		from, to end
		port     uint16
		want     bool
	}{{a, b, 80, true}, {a, b, 90, false}, {b, a, 80, false}, {out, b, 90, true}, {out, b, 80, false}, {a, out, 80, false}} {
		if got := w.connect(c.from, c.to, "tcp", c.port, true); got != c.want {
			t.Errorf("%s → %s port %d: allowed: %t, want %t", c.from.name, c.to.name, c.port, got, c.want)
		}
	}
	if w.connect(b, a, "udp", udpPort, true) {
		t.Error("UDP that no rule allows was answered")
	}
}

// TestNewOwner: an address that another service's task has now doesn't inherit what the one
// before was allowed, even if one of the two nodes hasn't heard of the change.
func TestNewOwner(t *testing.T) {
	needKernel(t)
	w := newWorld(t, services[0], services[1])
	on := []spec.NetworkAttachment{{Network: network.ID}}
	m := model{net: network, services: []spec.Service{{ID: services[0], Spec: spec.ServiceSpec{Name: "a", Networks: on}},
		{ID: services[1], Spec: spec.ServiceSpec{Name: "b", Networks: on, AllowFrom: []string{"service=a"}}},
		{ID: services[2], Spec: spec.ServiceSpec{Name: "c", Networks: on}}}}
	views := func(node int) *spec.View { return w.view(node, m.net, m.services) }
	for node := range 2 {
		w.apply(node, views(node))
	}
	client, server := &w.ends[0], &w.ends[1]
	if !w.connect(*client, *server, "tcp", 80, false) {
		t.Fatal("a may not connect to b, which allows it")
	}
	// The client's address goes to c, as only its own node knows.
	client.service = services[2]
	w.apply(client.node, views(client.node))
	if w.connect(*client, *server, "tcp", 80, false) {
		t.Error("c inherits what a was allowed, where b's node hasn't heard of c")
	}
	// The client is a's again, and c has learnt to refuse a. The server's address goes to c.
	client.service = services[0]
	w.apply(client.node, views(client.node))
	server.service = services[2]
	m.services[2].Spec.AllowFrom = []string{"none"}
	w.apply(server.node, views(server.node))
	if w.connect(*client, *server, "tcp", 80, false) {
		t.Error("a reaches c at an address that was b's, where a's node hasn't heard of c")
	}
}

// TestChange: a connection that is no longer allowed ends, and others stay.
func TestChange(t *testing.T) {
	needKernel(t)
	w := newWorld(t, services[0], services[1], services[2])
	on := []spec.NetworkAttachment{{Network: network.ID}}
	m := model{net: network, services: []spec.Service{{ID: services[0], Spec: spec.ServiceSpec{Name: "a", Networks: on}},
		{ID: services[1], Spec: spec.ServiceSpec{Name: "b", Networks: on}},
		{ID: services[2], Spec: spec.ServiceSpec{Name: "c", Networks: on}}}}
	rule := func(from ...string) {
		m.services[1].Spec.AllowFrom = from
		for node := range 2 {
			w.apply(node, w.view(node, m.net, m.services))
		}
	}
	dial := func(from end) net.Conn {
		c, err := nl.Dial(t.Context(), from.name, "tcp", netip.AddrPortFrom(w.ends[1].addrs[0], 80))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	echo := func(c net.Conn) error {
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := c.Write([]byte("x")); err != nil {
			return err
		}
		_, err := io.ReadFull(c, make([]byte, 1))
		return err
	}
	rule()
	a, c := dial(w.ends[0]), dial(w.ends[2])
	if err := errors.Join(echo(a), echo(c)); err != nil {
		t.Fatal(err)
	}
	rule("service=a:80")
	if err := echo(a); err != nil {
		t.Errorf("a's connection, which is still allowed: %v", err)
	}
	for node := range 2 { // nft(8) aborts over what it doesn't know
		if out, err := exec.Command("ip", "netns", "exec", w.netns(node), "nft", "list", "table", "inet", policy.Table).CombinedOutput(); err != nil {
			t.Errorf("nft can't list the table: %v: %s", err, out)
		} else if node == 0 {
			t.Logf("%s", out)
		}
	}
	if err := echo(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("c's connection, which is no longer allowed: %v, want a reset", err)
	}
	rule()
	for node := range 2 {
		if err := nl.Do(w.netns(node), func() error {
			if x, err := nft.Read(family, policy.Table); x != nil || err != nil {
				return fmt.Errorf("a network without rules has a table (%w)", err)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
	}
}

// TestVirtualIP: with IPVS, the rules see the virtual IP in a packet that conntrack doesn't know.
// They refuse it if its client is not allowed.
func TestVirtualIP(t *testing.T) {
	needKernel(t)
	w := newWorld(t, services[0], services[1])
	on := []spec.NetworkAttachment{{Network: network.ID}}
	vip := netip.MustParseAddr("10.7.0.200")
	m := model{net: network, services: []spec.Service{{ID: services[0], Spec: spec.ServiceSpec{Name: "a", Networks: on}},
		{ID: services[1], Spec: spec.ServiceSpec{Name: "b", Networks: on}, VIPs: []spec.VIPs{{Network: network.ID, Addrs: []netip.Addr{vip}}}}}}
	client := w.ends[0]
	ns := w.netns(client.node)
	if out, err := exec.Command("ip", "-n", ns, "addr", "add", vip.String()+"/32", "dev", "lo").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for want, rule := range []string{"service=a", "none"} {
		m.services[1].Spec.AllowFrom = []string{rule}
		w.apply(client.node, w.view(client.node, m.net, m.services))
		if err := nl.Do(client.name, func() error {
			c, err := net.Dial("ip4:tcp", vip.String())
			if err != nil {
				return err
			}
			defer c.Close()
			// Ports 40000 and 80, and the flag ACK.
			_, err = c.Write([]byte{0x9c, 0x40, 0, 80, 0, 0, 0, 1, 0, 0, 0, 1, 0x50, 0x10, 0, 1, 0, 0, 0, 0})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		var got []Refusal
		if err := nl.Do(ns, func() (err error) { got, err = Refused(); return err }); err != nil || len(got) != want {
			t.Errorf("rule %s: refused: %v, %v, want %d", rule, got, err, want)
		}
	}
}
