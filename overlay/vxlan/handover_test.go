package vxlan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/overlay/overlaytest"
	"github.com/shoalnet/shoal/spec"
)

// owning is a machine whose task web.1 owns its namespace.
type owning struct {
	*testing.T
	world
	v      *spec.View
	web    *spec.Sandbox
	target overlay.Target
	port   overlay.Port // eth1, which has the default routes
}

func newOwning(t *testing.T) *owning {
	t.Helper()
	m := machines(t, 1)[0]
	m.v6 = true
	o := &owning{T: t, world: world{m}}
	o.v = o.View()
	for _, s := range o.v.Sandboxes {
		o.AddSandbox(s.Netns)
	}
	o.web = &o.v.Sandboxes[slices.IndexFunc(o.v.Sandboxes, func(s spec.Sandbox) bool { return s.Task == overlaytest.TaskWeb })]
	o.web.Handover.Serial = 1
	o.web.Attachments[0].Iface, o.web.Attachments[1].Iface = "eth0", "eth1"
	for _, x := range overlay.Desired(o.v).Objects() {
		if p, ok := x.(overlay.Port); ok && p.Task == overlaytest.TaskWeb && p.Eth == "eth1" {
			o.port = p
		}
	}
	o.target = overlay.NewTarget(o.Dataplane())
	return o
}

// pass makes one pass, and returns how many operations it had.
func (o *owning) pass() int {
	o.Helper()
	want := overlay.Desired(o.v)
	have, err := o.target.Observe(o.Context(), want)
	if err != nil {
		o.Fatal(err)
	}
	ops, _ := o.target.Diff(want, have, time.Now())
	for _, op := range ops {
		if err := o.target.Apply(o.Context(), op); err != nil {
			o.Logf("%s: %v", op, err)
		}
	}
	return len(ops)
}

func (o *owning) settle() {
	o.Helper()
	for range 10 {
		if o.pass() == 0 {
			return
		}
	}
	o.Fatal("the agent never comes to rest")
}

// newAgent begins without memory, as after kill -9.
func (o *owning) newAgent() {
	o.web.Handover.Started = true
	o.target = overlay.NewTarget(o.Dataplane())
}

// sh runs commands in the task's namespace.
func (o *owning) sh(script string) string {
	o.Helper()
	out, err := try("ip", "netns", "exec", o.web.Netns, "sh", "-ec", script)
	if err != nil {
		o.Fatal(err)
	}
	return out
}

// state leaves out what the kernel changes in its own time: the carrier, and link-local addresses.
func (o *owning) state() string {
	o.Helper()
	return o.sh(`{ ip -o link | grep -o '^[0-9]*: [^:]*\|[<,]UP\|mtu [0-9]*\|ether [^ ]*\|master [^ ]*'; ip -o addr show scope global; ip -4 route; ip -6 route show proto 83
		ip rule; ip neigh show nud permanent | sort; tc qdisc show dev lo; nft list ruleset; } | sed 's/ linkdown//'`)
}

// TestHandover: whatever a task does to a namespace that it owns stays, from the first moment on.
func TestHandover(t *testing.T) {
	needKernel(t)
	for _, script := range []string{
		"ip route del default; ip -6 route del default",
		"ip link add tun0 up type bridge; ip addr add 10.200.0.2/24 dev tun0; ip route replace default dev tun0; ip rule add fwmark 7 table 9; tc qdisc add dev lo root pfifo",
		"ip route add $(ip route show default | sed 's/metric.*//') metric 99",
		"ip link set eth1 down; ip link set lo down",
		"ip link set eth1 down; ip link set eth1 name wan",
		"ip link set eth1 mtu 1300 address 02:00:00:00:00:01 alias mine",
		"ip link del eth1",
		"ip addr flush dev eth1; ip neigh flush nud permanent dev eth0; sysctl net.ipv6.conf.all.disable_ipv6=1",
		"nft flush ruleset; nft add table inet mine",
	} {
		t.Run(script, func(t *testing.T) {
			o := newOwning(t)
			o.pass() // the task starts right after it
			o.sh(script)
			want := o.state()
			for range 2 {
				if o.settle(); o.state() != want {
					t.Fatalf("the namespace was\n%s\nand is\n%s", want, o.state())
				}
				o.newAgent()
			}
		})
	}
}

// TestHandoverKeepsTheRest: what is outside of the task's namespace is still repaired, and what
// Shoal newly wants inside is set up.
func TestHandoverKeepsTheRest(t *testing.T) {
	needKernel(t)
	o := newOwning(t)
	o.settle()
	has := func(what, text string, want bool) {
		t.Helper()
		if o.settle(); strings.Contains(o.state(), text) != want {
			t.Fatalf("%s: %q is there: %t, want %t:\n%s", what, text, !want, want, o.state())
		}
	}
	o.sh("ip route del default")

	run(t, "ip -n %s link set %s down mtu 1450 address 02:00:00:00:00:02", o.port.Netns, o.port.Dev)
	has("the outer end was changed", "default via 169.254.1.1", false)
	run(t, "ip netns exec %s ping -c 1 -W 5 %s", o.port.Netns, o.web.Attachments[1].Addrs[0])

	o.sh("ip link set eth0 mtu 1280")
	run(t, "ip -n %s link set u0 mtu 1400", o.ns)
	o.v.Underlay.MTU = 1400
	has("a new MTU", "mtu 1350", true)
	has("the task's own MTU", "mtu 1280", true)

	both := o.web.Attachments
	o.web.Attachments = both[:1]
	has("disconnected", "eth1", false)
	o.sh("ip link add tun0 up type bridge; ip route add default dev tun0 metric 1")
	o.web.Attachments = both
	has("connected again", "10.91.1.0/24 via 169.254.1.1 dev eth1", true)
	has("the task's route in the place of Shoal's", "default dev tun0", true)

	o.sh("ip link del tun0")
	run(t, "ip -n %s link del %s", o.port.Netns, o.port.Dev)
	run(t, "ip netns del %s", o.port.Netns)
	has("the network's namespace was deleted", "default via 169.254.1.1 dev eth1", true)

	o.DelSandbox(o.web.Netns)
	o.AddSandbox(o.web.Netns)
	o.web.Handover.Serial++
	has("a new namespace of the same name", "default via 169.254.1.1 dev eth1", true)
}
