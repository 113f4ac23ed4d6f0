package vxlan

import (
	"context"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/overlay/overlaytest"
)

// What a rule drops is counted under its reason, where it was dropped, and every
// rule that drops or refuses has a reason.
func TestDropsAreCounted(t *testing.T) {
	needKernel(t)
	m := machines(t, 1)[0]
	w := world{m}
	v := w.View()
	for _, s := range v.Sandboxes {
		w.AddSandbox(s.Netns)
	}
	want := overlay.Desired(v)
	overlaytest.Converge(t, m.d, want)
	count := func(reason string) (n uint64) {
		t.Helper()
		drops, err := m.d.Drops(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range drops {
			if d.Reason == reason {
				n += d.Packets
			}
		}
		return n
	}
	if n := count(whySpoofed); n != 0 {
		t.Fatalf("%d packets before any was sent", n)
	}
	ns := v.Sandboxes[0].Netns
	run(t, "ip -n %s addr add 203.0.113.7/32 dev lo", ns)
	for range 3 {
		_, _ = try("ip", "netns", "exec", ns, "ping", "-c1", "-W1", "-I", "203.0.113.7", v.Networks[0].Gateways[0].String())
	}
	if n := count(whySpoofed); n != 3 {
		t.Errorf("3 packets with a source that is not the task's: %d counted", n)
	}
	for _, table := range []string{m.instance + reserved.TableMesh, reserved.HostTable(m.instance, reserved.TableBackends)} {
		out := nft.At(reserved.MeshOut, nft.Join(nft.L4Proto(unix.IPPROTO_ICMP), nft.Because("feature", nft.Drop)))
		if err := m.d.do("", nft.Ruleset{Family: nftables.TableFamilyINet, Name: table, Chains: []nft.Chain{out}}.Write); err != nil {
			t.Fatal(err)
		}
		_, _ = try("ip", "netns", "exec", m.ns, "ping", "-c1", "-W0.1", m.under.Addr.String())
		if n := count("feature"); n != 1 {
			t.Errorf("table %s has dropped a packet: %d counted", table, n)
		}
		run(t, "ip netns exec %s nft delete table inet %s", m.ns, table)
	}
	for _, rs := range []nft.Ruleset{filterRules(overlay.Filter{Subnets: "10.0.0.0/24", Out: true, Alone: "10.0.0.1/32"}), membersRules(overlay.Members{Peers: "192.0.2.1"}), hostRules("x", &[]string{"eth0"})} {
		for _, c := range rs.Chains {
			for i, x := range c.Rules {
				for _, e := range x.Exprs {
					if drops(e) && x.Why == "" {
						t.Errorf("chain %s: rule %d has no reason", c.Name, i)
					}
				}
			}
		}
	}
}

func drops(e expr.Any) bool {
	switch e := e.(type) {
	case *expr.Verdict:
		return e.Kind == expr.VerdictDrop
	case *expr.Reject:
		return true
	}
	return false
}
