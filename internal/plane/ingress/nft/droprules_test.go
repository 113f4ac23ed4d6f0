package nft

import (
	"context"
	"fmt"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestDropRules(t *testing.T) {
	needKernel(t)
	for _, c := range []struct{ name, rules, want string }{
		{"drop", "tcp dport 2377 drop", "inet fw in 2377"},
		{"reject, counted", "udp dport 4789 counter reject", "inet fw in 4789"},
		{"after lo and replies", "iifname lo accept\nct state established accept\ntcp dport 22 accept\ntcp dport 2377 drop", "inet fw in 2377"},
		{"another port", "tcp dport 80 drop", ""},
		{"accepted", "tcp dport 2377 accept", ""},
		{"some senders", "ip saddr 192.0.2.0/24 tcp dport 2377 drop", ""},
		{"one interface", "iifname eth1 tcp dport 2377 drop", ""},
		{"after accepted senders", "ip saddr 192.0.2.0/24 accept\ntcp dport 2377 drop", ""},
		{"after an accepted interface", "iifname eth1 accept\ntcp dport 2377 drop", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			ns := nltest.Prefix(t, "ingd")
			nltest.Add(t, ns)
			file := filepath.Join(t.TempDir(), "rules")
			if err := os.WriteFile(file, []byte("table inet fw {\nchain in {\ntype filter hook input priority 0;\n"+c.rules+"\n}\n}\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("ip", "netns", "exec", ns, "nft", "-f", file).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			rules, err := New(Config{Instance: "ingd", HostNetns: ns}).DropRules(context.Background(), []int{2377, 4789})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, r := range rules {
				got = append(got, fmt.Sprintf("%s %s %d", r.Table, r.Chain, r.Port))
				if out, err := exec.Command("ip", append([]string{"netns", "exec", ns, "nft", "delete", "rule"}, strings.Fields(r.String())...)...).CombinedOutput(); err != nil {
					t.Errorf("nft delete rule %s: %v: %s", r, err, out)
				}
			}
			if s := strings.Join(got, ", "); s != c.want {
				t.Errorf("got %q, want %q", s, c.want)
			}
		})
	}
}

// TestDropRuleAdvice runs the advice for a rule, which then drops no packet of the nodes any more.
func TestDropRuleAdvice(t *testing.T) {
	needKernel(t)
	nodes := []netip.Addr{netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}
	for _, c := range []struct {
		hook, rule string
		encrypted  bool
		want       string
	}{
		{"input", "udp dport 4789 drop", false, "ip saddr { 192.0.2.1, 192.0.2.2 } udp dport 4789 accept udp dport 4789 drop"},
		{"input", "udp dport 4789 drop", true, `udp dport 4789 accept iifname "shw*" udp dport 4789 accept udp dport 4789 drop`},
		{"output", "udp dport 4789 drop", false, "ip daddr { 192.0.2.1, 192.0.2.2 } udp dport 4789 accept udp dport 4789 drop"},
		{"output", "tcp sport 2377 drop", false, "ip daddr { 192.0.2.1, 192.0.2.2 } tcp sport 2377 accept tcp sport 2377 drop"},
		{"forward", "udp dport 4789 drop", false, "chain sub { udp dport 4789 drop"},
	} {
		ns := nltest.Prefix(t, "inga")
		nltest.Add(t, ns)
		sh := func(script string) string {
			out, err := exec.Command("ip", "netns", "exec", ns, "sh", "-ec", script).CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", script, err, out)
			}
			return strings.Join(strings.Fields(string(out)), " ")
		}
		sh("nft 'table inet fw { chain sub { " + c.rule + "; }; chain base { type filter hook " + c.hook + " priority 0; jump sub; }; }'")
		for _, again := range []bool{false, true} {
			rules, err := New(Config{Instance: "inga", HostNetns: ns}).DropRules(t.Context(), []int{2377, 4789})
			if err != nil || again && len(rules) > 0 {
				t.Fatalf("%s %s: %v, %v", c.hook, c.rule, rules, err)
			}
			for _, r := range rules {
				_, command, _ := strings.Cut(r.Advice(nodes, c.encrypted), " '")
				sh(strings.TrimSuffix(command, "'"))
			}
		}
		if got := sh("nft list ruleset"); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: got %s, want %s", c.hook, c.rule, got, c.want)
		}
	}
}
