package host

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// node is a namespace with a card eth0, and its Kernel.
type node struct {
	*testing.T
	*Kernel
	netns string
	cards []string
	want  plaintcp.State
}

func newNode(t *testing.T) *node {
	needtest.Root(t)
	n := &node{T: t, netns: nltest.Prefix(t, "plain") + "node", cards: []string{"eth0"}, want: plaintcp.State{At: netip.MustParseAddrPort("192.0.2.1:4789")}}
	nltest.Add(t, n.netns)
	n.Kernel = New(Config{Instance: "shoal", Host: n.netns, Cards: func() []string { return n.cards }})
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	n.sh("ip link add eth0 up type veth peer name far; ip link set far up; ip addr add 192.0.2.1/24 dev eth0")
	return n
}

func (n *node) sh(script string) string {
	n.Helper()
	out, err := exec.Command("ip", "netns", "exec", n.netns, "sh", "-ec", script).CombinedOutput()
	if err != nil {
		n.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// converge applies operations until there are none, and returns what the kernel has then.
func (n *node) converge() plaintcp.Observed {
	n.Helper()
	for range 4 {
		have, err := n.Observe(n.T.Context(), n.want)
		if err != nil {
			n.Fatal(err)
		}
		ops, _ := plaintcp.Target{}.Diff(n.want, have, time.Now())
		if len(ops) == 0 {
			return have
		}
		for _, err := range reconcile.ApplyAll(n.T.Context(), n.Kernel, ops) {
			if err != nil {
				n.Fatal(err)
			}
		}
	}
	n.Fatal("the operations don't end")
	return plaintcp.Observed{}
}

const noOffload = "ethtool -K eth0 tx-udp_tnl-segmentation off"

func TestFollowsTheCards(t *testing.T) {
	n := newNode(t)
	for _, c := range []struct {
		change, card string
		runs         bool
	}{
		{"true", "eth0", false},
		{noOffload, "eth0", true},
		{"ip link add br0 up type bridge; ip link set eth0 master br0", "br0", true},
		{"ip link add link br0 name mv0 up type macvlan", "mv0", true},
		{"ethtool -K eth0 tx-udp_tnl-segmentation on", "mv0", false},
		{"ip tuntap add tun0 mode tun; ip link set tun0 up", "tun0", false},
	} {
		n.sh(c.change)
		n.cards = []string{c.card}
		have := n.converge()
		if have.Running {
			n.set(1, true)
		}
		rules := n.sh("nft list ruleset; ip link")
		if have.Running != c.runs || strings.Contains(rules, "from-"+c.card) != c.runs || strings.Contains(rules, "plain") != c.runs {
			t.Errorf("after %q: %+v, with\n%s", c.change, have, rules)
		}
	}
}

func TestObstacles(t *testing.T) {
	const rule = "nft 'table inet site { chain c { type filter hook %s priority 0; %s; }; }'"
	at := func(hook, text string) string { return fmt.Sprintf(rule, hook, text) }
	n := newNode(t)
	for change, want := range map[string]string{
		at("input", "udp dport 4789 counter accept"):                 "",
		at("input", "udp dport 4789 limit rate 1000/second accept"):  "chain c of table site has to see each VXLAN packet",
		at("postrouting", "udp dport 4789 meta mark set 7"):          "chain c of table site marks or changes VXLAN packets",
		at("postrouting", "udp dport 53 meta mark set 7"):            "",
		"ip xfrm policy add src 192.0.2.1 dir out tmpl proto esp":    "IPsec has a policy for the node's address",
		"ip xfrm policy add src 198.51.100.1 dir out tmpl proto esp": "",
	} {
		n.obstacles = obstacles{}
		n.converge()
		if n.sh(change); n.Obstacle() != want {
			t.Errorf("after %q the obstacle is %q, want %q", change, n.Obstacle(), want)
		}
		n.sh("nft flush ruleset; ip xfrm policy flush")
	}
}
