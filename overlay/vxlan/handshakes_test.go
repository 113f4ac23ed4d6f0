package vxlan

import (
	"bytes"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/overlay/overlaytest"
	"github.com/shoalnet/shoal/spec"
)

func TestOneEndRepeatsAHandshakeAFewTimes(t *testing.T) {
	low, high, now := wgtypes.Key{1}, wgtypes.Key{2}, time.Now()
	h := handshakes{}
	if h.overdue(low, high, now) {
		t.Error("a handshake that an earlier agent has started is repeated")
	}
	h.start(low, false, now)
	h.start(high, false, now)
	var repeats []time.Duration
	for after := time.Duration(0); after < time.Minute; after += overlay.HandshakeCheck {
		if h.overdue(high, low, now.Add(after)) {
			t.Fatalf("the node with the higher key repeats after %s", after)
		}
		if h.overdue(low, high, now.Add(after)) {
			h.start(high, true, now.Add(after))
			repeats = append(repeats, after)
		}
	}
	if len(repeats) != 3 || repeats[0] != overlay.HandshakeCheck || repeats[2] >= 5*time.Second {
		t.Errorf("repeats after %v", repeats)
	}
}

func TestEncryptedHandshakeIsLost(t *testing.T) {
	ms := withWireGuard(t, 2)
	f := &fleet{t: t, nodes: ms, enc: spec.Encryption{Keep: 1, Use: 1, Newest: 1}, keys: make([]spec.PeerKeys, len(ms))}
	for i, m := range ms {
		world{m}.AddSandbox(f.sandbox(i))
		run(t, "ip netns exec %s nft add table inet lossy ; add chain inet lossy in { type filter hook input priority 0 ; policy drop ; }", m.ns)
	}
	f.settle()
	a, _ := f.keys[0].Of(1)
	b, _ := f.keys[1].Of(1)
	low := max(0, bytes.Compare(a.Public[:], b.Public[:]))
	clear(ms[low].d.wg.handshakes) // a slow machine may have used up the repeats
	ms[low].d.wg.handshakes.start([]spec.PeerKey{b, a}[low].Public, false, time.Now().Add(-handshakePause))
	for i, m := range ms {
		if ops := overlaytest.Plan(t, m.d, overlay.Desired(f.view(i))); (len(ops) == 1) != (i == low) || len(m.d.Unheard()) != 1 {
			t.Errorf("node %d plans %v, and misses %v; node %d should repeat", i, ops, m.d.Unheard(), low)
		}
	}
	for _, m := range ms {
		run(t, "ip netns exec %s nft delete table inet lossy", m.ns)
	}
	f.settle()
	f.arrives(f.send(0, 1))
	f.arrives(f.send(1, 0))
	f.settle()
	for i, m := range ms {
		if len(m.d.Unheard())+len(m.d.wg.handshakes) > 0 {
			t.Errorf("node %d still misses %v", i, m.d.Unheard())
		}
	}
}
