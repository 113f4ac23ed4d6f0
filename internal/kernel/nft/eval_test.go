package nft

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// load writes rules with nft(8) into a namespace of its own, and calls fn there.
func load(t *testing.T, rules string, fn func()) {
	t.Helper()
	err := nl.DoNew(func() error {
		cmd := exec.Command("nft", "-f", "-")
		cmd.Stdin = strings.NewReader(rules)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s\n%s", err, out, rules)
		}
		fn()
		return nil
	})
	if err != nil {
		t.Skip(err)
	}
}

func tcp(src, dst string) *Packet {
	s, d := netip.MustParseAddrPort(src), netip.MustParseAddrPort(dst)
	return NewPacket(s.Addr(), d.Addr(), unix.IPPROTO_TCP, []byte{byte(s.Port() >> 8), byte(s.Port()), byte(d.Port() >> 8), byte(d.Port()), 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 2, 0, 0, 0, 0, 0, 0})
}

// TestMeet: what the rules do with a packet, for each kind of expression.
func TestMeet(t *testing.T) {
	const in = "table inet fw {\nset ports { type inet_service; flags interval; elements = { 1000-2000, 443 }; }\nset pairs { type ipv4_addr . inet_service; elements = { 10.0.0.2 . 80 }; }\nset nets { type ipv4_addr . inet_service; flags interval; elements = { 10.0.0.0/24 . 80-90 }; }\nchain more { tcp dport 80 drop; }\nchain deep { jump more; accept; }\nchain in { type filter hook input priority 0; policy "
	for _, c := range []struct{ name, rules, want string }{
		{"nothing", "accept;", ""},
		{"policy", "drop;", "policy"},
		{"port", "accept; tcp dport 80 drop;", "tcp dport 80 drop"},
		{"another port", "accept; tcp dport 81 drop;", ""},
		{"accepted before", "drop; tcp dport 80 accept;", ""},
		{"reject", "accept; ip saddr 10.0.0.0/24 tcp dport 80 counter reject;", "ip saddr 10.0.0.0/24 tcp dport 80 counter reject"},
		{"set of the rule", "accept; tcp dport { 22, 80 } drop;", "tcp dport { 22, 80 } drop"},
		{"range", "accept; tcp dport 70-90 drop;", "tcp dport 70-90 drop"},
		{"not in a range", "accept; tcp dport != 70-90 drop;", ""},
		{"interval", "accept; tcp dport @ports drop;", ""},
		{"concatenation", "accept; ip daddr . tcp dport @pairs drop;", "ip daddr . tcp dport @pairs drop"},
		{"concatenated ranges", "accept; ip daddr . tcp dport @nets drop;", "ip daddr . tcp dport @nets drop"},
		{"jump", "accept; jump more;", "tcp dport 80 drop"},
		{"goto", "drop; goto deep;", "tcp dport 80 drop"},
		{"vmap", "accept; tcp dport vmap { 80 : jump more };", "tcp dport 80 drop"},
		{"new connections", "accept; ct state new drop;", "ct state new drop"},
		{"replies only", "drop; ct state established,related accept;", "policy"},
		{"device", `accept; iifname "eth*" drop;`, `iifname "eth*" drop`},
		{"another device", `accept; iifname "lo" drop;`, ""},
		{"mark", "accept; meta mark set 0x5 meta mark 0x5 drop;", "meta mark set 0x00000005 meta mark 0x00000005 drop"},
	} {
		t.Run(c.name, func(t *testing.T) {
			load(t, in+c.rules+"\n}\n}\n", func() {
				rs, err := ReadRules()
				if err != nil {
					t.Fatal(err)
				}
				p := tcp("10.0.0.1:40000", "10.0.0.2:80")
				p.IIF = "eth0"
				d, err := rs.Meet(reserved.Input, p)
				if err != nil {
					t.Fatal(err)
				}
				got := d.Rule
				if d.Dropped && d.Handle == 0 {
					got = "policy"
				}
				if got != c.want || d.Dropped != (c.want != "") || len(d.Doubts) > 0 {
					t.Errorf("got %+v, want %q", d, c.want)
				}
			})
		})
	}
}

// TestTranslate: destinations are translated by maps, and a balancer has as many choices as
// backends.
func TestTranslate(t *testing.T) {
	load(t, `table ip nat {
	map vips { type ipv4_addr : verdict; elements = { 10.0.0.2 : goto web }; }
	map ports { type inet_proto . inet_service : ipv4_addr . inet_service; elements = { tcp . 8080 : 10.0.0.2 . 80 }; }
	chain web { dnat to numgen inc mod 2 map { 0 : 10.0.0.5, 1 : 10.0.0.6 }; }
	chain pre { type nat hook prerouting priority -100; meta l4proto { tcp, udp } ip daddr vmap @vips; }
	chain out { type nat hook output priority -100; dnat ip to meta l4proto . th dport map @ports; }
}`, func() {
		rs, err := ReadRules()
		if err != nil {
			t.Fatal(err)
		}
		for pick, want := range []string{"10.0.0.5:80", "10.0.0.6:80"} {
			p := tcp("10.0.0.1:40000", "10.0.0.2:80")
			p.Pick = pick
			if _, err := rs.Meet(reserved.Prerouting, p); err != nil || p.Dst().String() != want || p.Choices != 2 || !p.DNAT {
				t.Errorf("%v: %s of %d", err, p.Dst(), p.Choices)
			}
		}
		p := tcp("10.0.0.1:40000", "192.0.2.1:8080")
		if _, err := rs.Meet(reserved.Output, p); err != nil || p.Dst().String() != "10.0.0.2:80" {
			t.Errorf("%v: %s", err, p.Dst())
		}
	})
}
