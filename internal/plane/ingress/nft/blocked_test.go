package nft

import (
	"context"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// texts returns a line for each fault.
func texts(faults []ingress.Fault) string {
	var lines []string
	for _, f := range faults {
		lines = append(lines, f.Message+"; to mend it, "+f.Advice)
	}
	return strings.Join(lines, "\n")
}

func TestBlocked(t *testing.T) {
	needKernel(t)
	for _, c := range []struct{ name, rules, want string }{
		{"nothing", "", ""},
		{"Docker", `table ip filter {
			chain DOCKER-USER { }
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; jump DOCKER-USER ; }
		}`, "table ip filter, chain FORWARD"},
		{"Docker that lets us", `table ip filter {
			chain DOCKER-USER { iifname "sho*" accept
				oifname "sho*" accept
			}
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; jump DOCKER-USER ; }
		}`, ""},
		{"firewalld", `table inet firewalld {
			chain filter_FORWARD { type filter hook forward priority 10 ; policy accept ; ct state established accept
				reject with icmpx admin-prohibited
			}
		}`, "firewall-cmd"},
		{"own", `table inet mine {
			chain pass { type filter hook forward priority 0 ; policy drop ; }
		}`, `'nft add rule inet mine pass iifname "sho*" accept && `},
		{"a set's name is no interface", `table inet mine { set shop { type ipv4_addr ; }
			chain pass { type filter hook forward priority 0 ; policy drop ; ip saddr @shop accept ; }
		}`, "no rule accepts Shoal's interfaces"},
		{"iptables can't change a table of both families", `table inet filter {
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; }
		}`, "'nft add rule inet filter FORWARD "},
		{"rules behind Docker's RETURN", `table ip filter {
			chain DOCKER-USER { return ; iifname "sho*" accept ; oifname "sho*" accept ; }
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; jump DOCKER-USER ; }
		}`, " -A FORWARD -i sho+ -j ACCEPT"},
		{"ufw", `table ip filter {
			chain ufw-user-input { }
			chain ufw-after-forward { }
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; jump ufw-after-forward ; }
		}`, " -A ufw-after-forward -o sho+ -m conntrack --ctstate DNAT,ESTABLISHED,RELATED -j ufw-user-input && "},
		{"a ban after replies", `table inet mine {
			chain pass { type filter hook forward priority 0 ; oifname "sho*" ct state established accept ; ip saddr 192.0.2.9 drop ; }
		}`, ""},
		{"Docker's own drops are no bans", `table ip filter {
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; oifname "sho*" accept ; ip saddr != 172.18.0.0/16 oifname "br-1" drop ; }
		}`, ""},
		{"ours", `table inet shoal-egress {
			chain pass { type filter hook forward priority 0 ; policy drop ; }
		}`, ""},
		{"with a direction", `table inet mine {
			chain pass { type filter hook forward priority 0 ; policy accept ; tcp dport 80 ct direction original accept ; }
		}`, ""},
		{"input", `table inet mine {
			chain in { type filter hook input priority 0 ; policy drop ; tcp dport 22 accept ; }
		}`, "4789/udp"},
		{"input with VXLAN", `table inet mine {
			chain in { type filter hook input priority 0 ; policy drop ; udp dport 4789 accept ; }
		}`, ""},
		{"Docker for IPv6, which no task uses", `table ip6 filter {
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; }
			chain INPUT { type filter hook input priority 0 ; policy drop ; }
		}`, ""},
		{"Docker for IPv6", `table ip6 shoal-egress6 { }
		table ip6 filter {
			chain FORWARD { type filter hook forward priority 0 ; policy drop ; }
		}`, " -A FORWARD -i sho+"},
		{"IPv6 between nodes", `table inet shoal-members { set peers { type ipv6_addr ; } ; }
		table ip filter {
			chain INPUT { type filter hook input priority 0 ; policy drop ; }
		}
		table ip6 mine {
			chain in { type filter hook input priority 0 ; policy drop ; }
		}`, "table ip6 mine, chain in drops"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ns := nltest.Prefix(t, "ingb")
			nltest.Add(t, ns)
			if c.rules != "" {
				file := filepath.Join(t.TempDir(), "rules")
				if err := os.WriteFile(file, []byte(c.rules), 0o600); err != nil {
					t.Fatal(err)
				}
				if out, err := exec.Command("ip", "netns", "exec", ns, "nft", "-f", file).CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			got, err := New(Config{Instance: "ingb", HostNetns: ns}).Blocked(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			if text := texts(got); (c.want == "") != (text == "") || !strings.Contains(text, c.want) || strings.Count(text, "\n") > 0 {
				t.Errorf("got %q, want %q", text, c.want)
			}
		})
	}
}

func TestLegacyDrops(t *testing.T) {
	needtest.Programs(t, "iptables-legacy")
	for rules, want := range map[string]bool{
		"-P INPUT ACCEPT\n-P FORWARD DROP\n":                                                                      true,
		"-A FORWARD -m comment --comment last -j REJECT\n":                                                        true,
		"-A FORWARD -o sho+ -j ACCEPT\n-A FORWARD -s 192.0.2.9 -j DROP\n":                                         true,
		"-A FORWARD -o sho+ -m conntrack --ctstate ESTABLISHED -j ACCEPT\n-A FORWARD -s 192.0.2.9 -j DROP\n":      false,
		"-A FORWARD -o sho+ -m state --state ESTABLISHED -j ACCEPT\n-A FORWARD -s 192.0.2.9 -j DROP\n":            false,
		"-A FORWARD -o sho+ -m conntrack --ctstate DNAT,ESTABLISHED -j ACCEPT\n-A FORWARD -s 192.0.2.9 -j DROP\n": true,
		"-P FORWARD ACCEPT\n": false,
		"-P FORWARD DROP\n-N DOCKER-USER\n-A DOCKER-USER -i sho+ -j ACCEPT\n":    false,
		"-P FORWARD DROP\n-N DOCKER-USER\n-A DOCKER-USER -i docker0 -j ACCEPT\n": true,
	} {
		ns := nltest.Prefix(t, "ingl")
		nltest.Add(t, ns)
		for rule := range strings.Lines(rules) {
			args := append([]string{"netns", "exec", ns, "iptables-legacy", "-w"}, strings.Fields(rule)...)
			if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		got, err := New(Config{Instance: "ingl", HostNetns: ns}).Blocked(t.Context())
		named := strings.HasPrefix(texts(got), "iptables (legacy), chain FORWARD")
		if err != nil || (got != nil) != want || named != want {
			t.Errorf("%q: %v, %v", rules, got, err)
		}
	}
}
