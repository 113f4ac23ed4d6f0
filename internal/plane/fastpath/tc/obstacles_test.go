package tc

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// says settles, and checks what the first node says of its bypass; "": nothing.
func (c *cluster) says(want string) {
	c.Helper()
	c.settle()
	if got := strings.Join(c.nodes[0].StandsBack(), "; "); !strings.Contains(got, want) || want == "" && got != "" {
		c.Errorf("the node says %q, want %q", got, want)
	}
}

// TestOtherPrograms: a program that is attached behind those of the bypass gets every packet.
func TestOtherPrograms(t *testing.T) {
	c := buildCluster(t, true)
	client, server := c.connect(addrB)
	c.passesBy(client, server, "host1")
	c.says("")

	count, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Array, KeySize: 4, ValueSize: 8, MaxEntries: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer count.Close()
	const next = -1 // TCX_NEXT
	counter, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, Instructions: asm.Instructions{
		asm.LoadMapValue(asm.R1, count.FD(), 0), asm.Mov.Imm(asm.R2, 1), asm.StoreXAdd(asm.R1, asm.R2, asm.DWord), asm.Mov.Imm(asm.R0, next), asm.Return(),
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer counter.Close()
	for side, want := range map[ebpf.AttachType]string{ebpf.AttachTCXIngress: "doesn't receive, because device u has eBPF program", ebpf.AttachTCXEgress: ""} {
		var l link.Link
		err = nl.Do(c.prefix+"host1", func() error {
			u, err := netlink.LinkByName("u")
			if err == nil {
				l, err = link.AttachTCX(link.TCXOptions{Interface: u.Attrs().Index, Program: counter, Attach: side, Anchor: link.Tail()})
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		c.says(want)
		var seen uint64
		if err := count.Put(uint32(0), seen); err != nil {
			t.Fatal(err)
		}
		c.talk(client, server)
		if err := count.Lookup(uint32(0), &seen); err != nil || seen < talkRounds {
			t.Errorf("at %s the program saw %d packets of %d messages: %v", side, seen, talkRounds, err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		c.says("")
		c.passesBy(client, server, "host1")
	}
}

// TestLowerDevice: the filters of a bridge's port get every packet, although the bypass receives.
func TestLowerDevice(t *testing.T) {
	c := buildCluster(t, true)
	c.sh(`ip -n @host1 link add br0 up type bridge; ip -n @host1 addr flush dev u; ip -n @host1 link set u master br0
		ip -n @host1 addr add 192.168.77.1/24 dev br0; ip -n @host2 neigh flush dev u
		ip -n @host1 link add copy up type veth peer name sink; ip -n @host1 link set sink up
		tc -n @host1 qdisc add dev u ingress; tc -n @host1 filter add dev u ingress u32 match u32 0 0 action mirred egress mirror dev copy
		ip netns exec @host1 nft flush chain ip test out`)
	c.says("doesn't send, because device br0 can offload tunnels")
	client, server := c.connect(addrB)
	c.passesBy(client, server, "host1")
	c.talk(client, server)
	if n, err := strconv.Atoi(strings.TrimSpace(c.sh(`ip netns exec @host1 cat /sys/class/net/copy/statistics/tx_packets`))); err != nil || n < 2*talkRounds {
		t.Errorf("the filter saw %d packets of %d messages: %v", n, 2*talkRounds, err)
	}
}

// TestTreatments: rules that treat one connection's packets differently get all of them, also beside
// other connections. The bypass returns when they are gone.
func TestTreatments(t *testing.T) {
	c := buildCluster(t, true)
	other, otherServer := c.connect(addrB)
	l := c.listen("b")
	for i, treatment := range []string{"meta mark set 7", `meta priority set \"1:7\"`, "ip dscp set cs3"} {
		c.passesBy(other, otherServer, "host1")
		// The agent isn't asked, so this stands for rules that it can't read, too.
		// \100 is an at sign, and the bits are the inner destination port.
		c.sh(`ip netns exec @host1 nft "add table ip qos; add chain ip qos c { type filter hook output priority 0; udp dport 4789 $(printf '\100')th,416,16 80 %s; }"`, treatment)
		c.talk(other, otherServer)
		client, server, err := c.callFrom(0, addrB, l)
		if err != nil {
			t.Fatal(err)
		}
		before := c.count("host1", "passed")
		c.talk(other, otherServer)
		c.talk(client, server)
		if n := c.count("host1", "passed") - before; n < 2*talkRounds {
			t.Errorf("%s: the rules saw %d packets of %d messages", treatment, n, 2*talkRounds)
		}
		c.sh(`ip netns exec @host1 nft delete table ip qos`)
		c.says(treatments[i])
		c.reset(client, server)
		for start := time.Now(); time.Since(start) < 3*hold; { // the bypass learns the plain headers
			c.talk(other, otherServer)
		}
		if err := c.nodes[0].maps["treated"].Put(uint32(i), uint64(0)); err != nil { // spares the wait
			t.Fatal(err)
		}
		c.says("")
	}
}
