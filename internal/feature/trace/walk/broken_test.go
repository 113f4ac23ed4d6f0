package walk

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestBroken breaks a node that forwards packets. The answer has to name the cause, and a command
// that mends it.
func TestBroken(t *testing.T) {
	needtest.Root(t)
	needtest.Programs(t, "nft", "iptables-nft")
	run := func(line string) error {
		if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w %s", line, err, out)
		}
		return nil
	}
	wall := func(family, hook, rules string) string {
		return fmt.Sprintf("nft 'add table %[1]s fw; add chain %[1]s fw c { type filter hook %s priority 0; %s; }'", family, hook, rules)
	}
	for _, c := range []struct{ name, broken, want, hint string }{
		{"nothing", "true", "", ""},
		{"forwarding", "sysctl -qw net.ipv4.ip_forward=0", "IP forwarding is off for host (net/ipv4/ip_forward is 0)", "sysctl -w net/ipv4/ip_forward=1"},
		{"forwarding of a device", "ip link set in0 down; ip link set in0 name in0.7; ip link set in0.7 up; sysctl -qw net/ipv4/conf/in0.7/forwarding=0", "net/ipv4/conf/in0.7/forwarding is 0", "sysctl -w net/ipv4/conf/in0.7/forwarding=1"},
		{"device", "ip link set out0 down", "device out0 of host is down", "ip link set out0 up"},
		{"the other end", "ip link set out1 down", "device out0 of host is down", "the other end"},
		{"route", "ip route del 10.9.0.0/24", "host has no route to 10.9.0.2", "ip route"},
		{"another program's table", "nft 'add table inet fw; add chain inet fw pass { type filter hook forward priority 0; policy drop; }'", "the host's firewall drops TCP 80 (table inet fw, chain pass)", "accept it in your firewall's configuration"},
		{"another program's rule", "nft 'add table ip fw; add chain ip fw pass { type filter hook forward priority 0; }; add rule ip fw pass tcp dport 80 drop'", "the host's firewall drops TCP 80 (table ip fw, chain pass)", "'nft insert rule ip fw pass handle 2 ip saddr 10.8.0.2 ip daddr 10.9.0.2 tcp dport 80 accept'"},
		{"a blackhole", "ip route add blackhole 10.9.0.2", "host has a blackhole route or rule for 10.9.0.2", "type blackhole"},
		{"a chain at the ingress", wall("netdev", "ingress device in0", "tcp dport 80 drop"), "firewall drops TCP 80 (table netdev fw, chain c)", "nft insert rule netdev fw c"},
		{"the same in a table inet", wall("inet", "ingress device in0", "tcp dport 80 drop"), "firewall drops TCP 80 (table inet fw, chain c)", ""},
		{"a chain at the egress", wall("netdev", "egress device out0", "tcp dport 80 drop"), "firewall drops TCP 80 (table netdev fw, chain c)", ""},
		{"a chain of another device", wall("netdev", "ingress device in1", "drop"), "", ""},
		{"one direction only", "iptables-nft -P FORWARD DROP; iptables-nft -A FORWARD -i in0 -j ACCEPT",
			"firewall drops the answers from TCP 80 (table ip filter, chain FORWARD)", "-A FORWARD -s 10.9.0.2 -d 10.8.0.2 -p tcp --sport 80 -j ACCEPT"},
		{"answers at the ingress", wall("netdev", "ingress device out0", "tcp sport 80 drop"), "firewall drops the answers from TCP 80", ""},
		{"a VPN's rule", "ip link add sho1 type veth peer name vpn0; ip link set sho1 up; ip link set vpn0 up; ip route add 10.9.0.2 dev sho1; " +
			"ip route add 10.9.0.0/16 dev vpn0 table 52; ip rule add pref 5270 lookup 52",
			`the routing rule "5270: lookup 52" sends the packets for 10.9.0.2 to vpn0`, "ip rule add pref 5269 lookup main"},
		{"a routing rule for answers", "ip rule add from 10.9.0.0/24 iif out0 prohibit", "host has no route for the answers from 10.9.0.2 to 10.8.0.2", "ip rule"},
		{"answers by their state", "iptables-nft -P FORWARD DROP; iptables-nft -A FORWARD -i in0 -j ACCEPT; iptables-nft -A FORWARD -m state --state ESTABLISHED -j ACCEPT", "", ""},
		{"answers by their status", wall("ip", "forward", "iif in0 accept; ct status seen-reply accept; drop"), "", ""},
		{"answers by a rule that isn't understood", "iptables-nft -P FORWARD DROP; iptables-nft -A FORWARD -i in0 -j ACCEPT; iptables-nft -A FORWARD -m conntrack --ctdir REPLY -j ACCEPT", "", ""},
		{"answers after NAT", wall("ip", "forward", "iif in0 accept; ip daddr 10.8.0.2 accept; drop") + "; iptables-nft -t nat -A POSTROUTING -j MASQUERADE", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := nl.DoNew(func() error {
				if err := run(`set -e
					for d in in:8 out:9; do
						ip link add ${d%:*}0 type veth peer name ${d%:*}1
						ip address add 10.${d#*:}.0.1/24 dev ${d%:*}0
						ip link set ${d%:*}0 up; ip link set ${d%:*}1 up
					done
					sysctl -qw net.ipv4.ip_forward=1
					` + c.broken); err != nil {
					return err
				}
				r, err := Walker{}.Walk(t.Context(), &shoalv1.TraceRequest{Outside: true, Protocol: "tcp", Src: "10.8.0.2", SrcPort: 40000, Dst: "10.9.0.2", DstPort: 80},
					trace.Node{Places: []trace.Place{{Label: "host"}}})
				if err != nil {
					return err
				}
				if (c.want == "") != (r.End == trace.Left) || !strings.Contains(r.Reason, c.want) || !strings.Contains(r.Hint, c.hint) {
					t.Errorf("%s: %q, %q; want %q, %q", r.End, r.Reason, r.Hint, c.want, c.hint)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}
