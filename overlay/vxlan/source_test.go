package vxlan

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// TestSourceChanges: a node that takes another address keeps its VXLAN device. Without the device's routes, new
// connections would be refused for a moment.
func TestSourceChanges(t *testing.T) {
	needKernel(t)
	ms := machines(t, 2)
	f := &fleet{t: t, nodes: ms, keys: make([]spec.PeerKeys, len(ms)), steps: make([]string, len(ms))}
	for i, m := range ms {
		world{m}.AddSandbox(f.sandbox(i))
	}
	next := netip.MustParseAddr("192.0.2.101")
	run(t, "ip -n %s addr add %s/24 dev u0", ms[0].ns, next)
	f.settle()
	there, back := f.send(0, 1), f.send(1, 0)
	f.arrives(there)
	index := func() string {
		ns := netnsLike(ms[0].instance + "-net-app")[0]
		number, _, _ := strings.Cut(run(t, "ip -n %s -o link show %s", ns, overlay.VXLANDev), ":")
		return number
	}
	was := index()

	ms[0].under.Addr = next
	f.settle()
	f.arrives(there) // the other node takes packets only from the new address
	f.arrives(back)
	if now := index(); now != was {
		t.Errorf("device %s was replaced by %s", was, now)
	}
}
