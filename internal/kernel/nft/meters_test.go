package nft

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// TestMeter: which rules have to see each packet of a UDP flow to port 4789.
func TestMeter(t *testing.T) {
	const table = `table inet fw {
		quota monthly { over 9 mbytes; }
		set clients { type ipv4_addr; flags dynamic; }
		chain logs { limit rate 3/minute log; }
		chain drops { drop; }
		chain allows { limit rate 10/second return; drop; }
		chain in { type filter hook input priority 0; `
	for rules, want := range map[string]string{
		"udp dport 4789 counter accept":                            "",
		"udp dport 4789 counter":                                   "",
		"limit rate 3/minute log":                                  "",
		"limit rate 3/minute jump logs":                            "",
		"tcp dport 22 limit rate 3/minute accept":                  "",
		"icmp type echo-request limit rate 5/second accept":        "",
		"tcp flags syn limit rate over 5/second drop":              "",
		"udp dport 53 limit rate over 5/second drop":               "",
		"ct state new limit rate over 5/second drop":               "",
		`iifname "wan" limit rate over 5/second drop`:              "",
		"ip daddr 10.0.0.9 limit rate over 5/second drop":          "",
		"udp dport 4789 accept; limit rate 5/second reject":        "",
		"limit rate over 5 mbytes/second drop":                     "in",
		"udp dport 4789 limit rate 500/second accept":              "in",
		"ip saddr 10.9.9.9 limit rate over 5/second drop":          "in",
		"ip saddr 10.0.0.0/8 accept; quota over 9 mbytes drop":     "in",
		"quota name monthly drop":                                  "in",
		"add @clients { ip saddr limit rate over 5/second } drop":  "in",
		"numgen random mod 100 < 5 drop":                           "in",
		"meta priority 0:6 limit rate over 9/second drop":          "in",
		"meta length > 1000 drop":                                  "in",
		"udp length > 1000 meta mark set 1":                        "in",
		"udp dport 4789 @th,336,32 0x0a000005 drop":                "in",
		"udp dport 4789 jump allows":                               "allows",
		"limit rate over 5/second jump drops":                      "drops",
		"udp dport vmap { 53 : jump drops, 4789 : jump allows }":   "allows",
		"udp dport 4789 goto logs; limit rate over 5/second drop":  "",
		"udp sport 1-100 goto logs; limit rate over 5/second drop": "in",
	} {
		load(t, table+rules+"\n}\n}\n", func() {
			rs, err := ReadRules()
			if err != nil {
				t.Error(err)
				return
			}
			p := NewPacket(netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), unix.IPPROTO_UDP, []byte{0, 0, 0x12, 0xb5, 0, 0, 0, 0})
			p.IIF, p.Untracked = "eth0", true
			if want != "" {
				want = chainName("fw", want)
			}
			if got := rs.Meter(reserved.Input, p); got != want {
				t.Errorf("%s: %q, want %q", rules, got, want)
			}
		})
	}
}
