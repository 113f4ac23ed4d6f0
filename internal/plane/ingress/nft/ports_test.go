package nft

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/ingress/ingresstest"
)

// portChanges are commands of nft(8). HOST and NET stand for the tables of the host and of a network.
var portChanges = []string{
	"add element ip HOST nat { tcp . 99 }",
	"add element ip6 HOST nat { tcp . 99 }",
	"add element ip HOST ports { tcp . 99 : 10.93.1.9 . 1 }",
	"add element ip6 HOST ports { tcp . 99 : fd93:1::9 . 1 }",
	"add element ip HOST addr-ports { 192.0.2.9 . udp . 99 : 10.93.1.9 . 1 }",
	"add element ip6 HOST addr-nat { fd00::9 . udp . 99 }",
	"add element ip HOST private { 10.93.1.99 }",
	"add element ip NET published { 10.93.1.99 . tcp . 1 }",
	"delete element ip HOST nat { sctp . 8081 }",
	"delete element ip HOST ports { sctp . 8081 } ; add element ip HOST ports { sctp . 8081 : 10.93.1.9 . 1 }",
	"flush map ip HOST ports",
	"flush map ip6 HOST ports",
	"flush set ip6 HOST private",
	"flush set ip NET published",
	"flush set ip6 NET published",
}

// TestPortsAreLookedUp: after changes of elements, a Dataplane finds what a new one reads, without reading the tables.
// One pass repairs them.
func TestPortsAreLookedUp(t *testing.T) {
	needKernel(t)
	w, rng := newWorld(t), rand.New(rand.NewPCG(1, 0))
	want := ingress.Desired(w.View())
	d := New(Config{Instance: w.n.instance, HostNetns: w.n.ns, Notices: notices(t, w.n.ns)})
	whole := New(Config{Instance: w.n.instance, HostNetns: w.n.ns})
	t.Cleanup(d.Close)
	t.Cleanup(whole.Close)
	var done []string
	repair := func() {
		if _, err := ingresstest.Pass(t, d, want); err != nil {
			t.Fatalf("after %q: %v", done, err)
		}
		if ops := ingresstest.Plan(t, d, want); len(ops) > 0 {
			t.Fatalf("after %q and a pass there is to do: %v", done, ops)
		}
	}
	repair()
	never := d.read[""].due.AddDate(1, 0, 0)
	for _, r := range d.read {
		r.due = never
	}
	for round := range 3 * len(portChanges) {
		done = nil
		for i := range 1 + round/len(portChanges) {
			line, netns := portChanges[(round+i*rng.IntN(len(portChanges)))%len(portChanges)], w.n.ns
			if strings.Contains(line, "NET") {
				netns = want.Ways[0].Netns
			}
			line = strings.NewReplacer("HOST", d.table, "NET", ingress.NetnsTable).Replace(line)
			out, err := exec.CommandContext(t.Context(), "ip", "netns", "exec", netns, "nft", line).CombinedOutput()
			if done = append(done, line); err != nil && i == 0 { // a later one may find its element gone
				t.Fatalf("nft %s: %v: %s", line, err, out)
			}
		}
		got, err1 := d.Observe(t.Context(), want)
		all, err2 := whole.Observe(t.Context(), want)
		if err1 != nil || err2 != nil || !got.Equal(all) || got.Equal(want) {
			t.Fatalf("after %q (%v, %v) it finds:\n%s\nwant:\n%s", done, err1, err2, got, all)
		}
		repair()
		for netns, r := range d.read {
			if !r.due.Equal(never) {
				t.Fatalf("after %q it has read all of namespace %q", done, netns)
			}
		}
	}
}

// TestWideRoutesAreNotOurs: routes that have our protocol but lead to no single address cause no work, and stay.
func TestWideRoutesAreNotOurs(t *testing.T) {
	needKernel(t)
	w := newWorld(t)
	want := ingress.Desired(w.View())
	d := New(Config{Instance: w.n.instance, HostNetns: w.n.ns})
	t.Cleanup(d.Close)
	for _, to := range []string{"default", "203.0.113.0/24"} {
		run(t, "ip -n %s route add blackhole %s metric 9999 proto %d", w.n.ns, to, ingress.RouteProtocol)
	}
	if _, err := ingresstest.Pass(t, d, want); err != nil {
		t.Fatal(err)
	}
	if ops := ingresstest.Plan(t, d, want); len(ops) > 0 {
		t.Errorf("after a pass there is to do: %v", ops)
	}
	if err := d.do("", func() error { return delRoutes(d.cfg.Instance) }); err != nil {
		t.Fatal(err)
	}
	left := strings.TrimSpace(run(t, "ip -n %s route show table all proto %d", w.n.ns, ingress.RouteProtocol))
	if strings.Count(left, "blackhole") != 2 || strings.Count(left, "\n") != 1 {
		t.Errorf("want only the two blackhole routes to stay:\n%s", left)
	}
}

// TestSweepFollowsTheNamespace: many ports elsewhere don't delay the next reading of a small namespace.
func TestSweepFollowsTheNamespace(t *testing.T) {
	d := New(Config{Instance: "test"})
	t.Cleanup(d.Close)
	for port := range uint16(5000) {
		d.want.Add(ingress.Port{Published: port, Protocol: "tcp"})
	}
	var seen observation
	if err := d.reread("small", ingress.State{}, &seen, func(*ingress.State) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if wait := time.Until(seen.readings[0].due); wait > 30*time.Second {
		t.Errorf("the next reading is in %s, want at most 30 s", wait)
	}
}
