package paths

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// scriptedStreams ends each write as the next letter of its script says, and then repeats the script: a for arrived,
// r for resent, s for stalled, x for refused.
type scriptedStreams struct {
	longProber
	offloaded, plain string
	writes           map[bool]int
}

func (*scriptedStreams) Serve() error { return nil }

func (p *scriptedStreams) Stream(_ context.Context, to []netip.Addr, offload bool, result func(int, bool, error)) error {
	script := map[bool]string{true: p.offloaded, false: p.plain}[offload]
	letter := script[p.writes[offload]%len(script)]
	p.writes[offload]++
	for i := range to {
		result(i, letter == 'r', map[byte]error{'s': os.ErrDeadlineExceeded, 'x': syscall.ECONNREFUSED}[letter])
	}
	return nil
}

func TestProbeTCP(t *testing.T) {
	for name, c := range map[string]struct {
		offloaded, plain string
		want             tcpResult
		writes           int
	}{
		"healthy":                  {"a", "a", tcpWorks, 1},
		"spoiled":                  {"r", "a", tcpSpoiled, 8},
		"spoiled, and one stall":   {"srrrr", "a", tcpSpoiled, 9},
		"three losses by chance":   {"rrra", "a", tcpWorks, 7},
		"a link that loses all":    {"r", "aar", tcpUnknown, 6},
		"no TCP":                   {"s", "s", tcpStalls, 2},
		"one lost handshake":       {"sa", "a", tcpWorks, 2},
		"a node of an old version": {"x", "x", tcpUnknown, 1},
	} {
		p := &scriptedStreams{offloaded: c.offloaded, plain: c.plain, writes: map[bool]int{}}
		to := spec.RouterAddr(2)
		got, err := probeTCP(t.Context(), p, []netip.Addr{to})
		if writes := p.writes[true] + p.writes[false]; err != nil || got[to] != c.want || writes != c.writes {
			t.Errorf("%s: result %d after %d writes (%v), want %d after %d", name, got[to], writes, err, c.want, c.writes)
		}
	}
}

func TestNodesAreTriedAgain(t *testing.T) {
	c, now := &cards{tried: map[string]cardTry{}}, time.Unix(1000, 0)
	var working []spec.Peer
	for i := range 100 {
		working = append(working, spec.Peer{ID: strconv.Itoa(i)})
	}
	var tries []time.Duration // of node 0, which serves no probes
	total := 0
	for at := time.Duration(0); at < cardPeriod; at += time.Second {
		results := map[string]tcpResult{}
		for _, p := range c.due(working, now.Add(at)) {
			if results[p.ID] = tcpWorks; p.ID == "0" {
				results[p.ID], tries = tcpUnknown, append(tries, at/time.Second)
			} else {
				total++
			}
		}
		c.note(results, func(string) bool { return true }, now.Add(at))
	}
	if want := []time.Duration{0, 1, 3, 7, 15, 31, 63, 127, 255}; !slices.Equal(tries, want) || total != cardPeers-1 {
		t.Errorf("node 0 was tried at %d s, and others %d times; want %d and %d", tries, total, want, cardPeers-1)
	}
	if due := c.due(working, now.Add(cardPeriod)); len(due) != cardPeers-1 {
		t.Errorf("after a period, %d nodes are due", len(due))
	}
}

func TestVerdictOnTheCardStaysUntilItIsDisproved(t *testing.T) {
	cfg := Config{VolatileDir: t.TempDir(), Changed: func() {}, Log: slog.New(slog.DiscardHandler)}
	w, gone := New(cfg), ""
	step := func(node string, result tcpResult, want bool) {
		t.Helper()
		was := w.NoOffload()
		if w.cards.note(map[string]tcpResult{node: result}, func(id string) bool { return id != gone }, time.Now()) {
			w.spoiledChanged(was)
		}
		if w.NoOffload() != want || New(cfg).NoOffload() != want {
			t.Fatalf("after result %d of %s: this agent says %t, and the next %t", result, node, w.NoOffload(), New(cfg).NoOffload())
		}
	}
	step("far", tcpStalls, false)
	step("far", tcpSpoiled, true)
	step("on the same host", tcpWorks, true)
	step("far", tcpUnknown, true)
	step("far", tcpWorks, false)
	step("far", tcpSpoiled, true)
	gone = "far"
	step("other", tcpUnknown, true)
	step("other", tcpWorks, false)
}
