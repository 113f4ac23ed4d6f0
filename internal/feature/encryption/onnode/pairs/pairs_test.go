package pairs

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// inWorld runs a test on nodes that have changed to ESP.
func inWorld(t *testing.T, size int, test func(w *world)) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, size)
		w.startAll()
		w.becomes("esp", 4*time.Second+330*time.Millisecond, 0) // between two probes
		test(w)
	})
}

func (n *node) says() string {
	var r shoalv1.ReportRequest
	n.part.Report(&r)
	var texts []string
	for _, w := range r.GetWays() {
		texts = append(texts, strings.TrimSpace(w.GetNode()+" "+w.GetKind()+" "+w.GetWhy()))
	}
	return strings.Join(texts, "; ")
}

func (n *node) allKeys() (keys []esp.Key) {
	n.with(func() { keys = slices.Collect(maps.Values(n.keys)) })
	return keys
}

// replaces checks that a node has none of its keys left some time after a change, and that nothing was lost.
func (w *world) replaces(within time.Duration, change func()) {
	w.t.Helper()
	old := w.nodes[1].allKeys()
	w.with(change)
	w.becomes("esp", within+esp.Linger+2*esp.Period, 0)
	if slices.ContainsFunc(w.nodes[1].allKeys(), func(k esp.Key) bool { return slices.Contains(old, k) }) {
		w.t.Error("the node still has an old key")
	}
}

// Cilium gave all nodes one key, so their nonces were the same (GO-2024-2666). The world fails a test in which a key
// is installed twice.
func TestEachDirectionHasItsOwnKeys(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		w.becomes("esp", esp.Linger+2*esp.Period, 0)
		if keys := w.nodes[1].allKeys(); len(keys) != 3*4 {
			t.Errorf("a node has %d keys with three others", len(keys))
		}
		if got, want := w.nodes[2].says(), "node1 esp; node3 esp; node4 esp"; got != want {
			t.Errorf("node2 reports %q, want %q", got, want)
		}
	})
}

func TestKeysAreReplaced(t *testing.T) {
	t.Run("with those of WireGuard", func(t *testing.T) {
		inWorld(t, 3, func(w *world) { w.replaces(3*time.Second, func() { w.generation++ }) })
	})
	// Cilium's sequence numbers ran out (cilium#22747).
	t.Run("before the sequence numbers run out", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			w.replaces(3*time.Second, func() {
				for s := range w.nodes[2].have.States {
					w.nodes[2].have.States[s] = esp.MaxPackets/2 + 1
				}
			})
		})
	})
	t.Run("by their age", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			time.Sleep(keyAge - 10*time.Second)
			w.replaces(10*time.Second, func() {})
		})
	})
}

func TestPairsLeaveESPThatDoesNotPass(t *testing.T) {
	for name, c := range map[string]struct {
		block func(*world)
		lost  time.Duration
	}{
		"a firewall":    {func(w *world) { w.longest = 0 }, silence + probeEvery},
		"one direction": {func(w *world) { w.oneWay = 2 }, silence + probeEvery},
		"a narrow hop":  {func(w *world) { w.longest = testMTU - 1 }, fullSilence + probeEvery},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				w.with(func() { c.block(w) })
				w.becomes("wireguard", time.Minute, c.lost)
				w.with(func() { w.dials = 0 })
				w.becomes("wireguard", 5*time.Minute, 0)
				if got := w.nodes[1].says(); !strings.HasPrefix(got, "node2 wireguard ESP (IP protocol 50) doesn't pass") {
					t.Errorf("node1 reports %q", got)
				}
				w.with(func() {
					if w.dials > 25 {
						t.Errorf("%d handshakes in five minutes", w.dials)
					}
					w.longest, w.oneWay = testMTU, 0
				})
				w.becomes("esp", longestPause+silence+2*time.Second, 0)
			})
		})
	}
}

// The probes of paths call a node dark after three misses, so ESP must have gone after the first.
func TestALostPacketEndsESPAtOnce(t *testing.T) {
	for _, broken := range []int{1, 2} {
		inWorld(t, 2, func(w *world) {
			w.with(func() { w.oneWay = broken })
			w.nodes[1].part.Doubt("node2")
			if lost := w.run(silence); lost > 3*askEvery {
				t.Errorf("without the ESP of node%d, packets were lost for %s", broken, lost)
			}
		})
	}
	inWorld(t, 2, func(w *world) {
		w.nodes[1].part.Doubt("node2")
		w.becomes("esp", askEvery, 0)
	})
}

func TestTrafficOutlivesAgents(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		for _, away := range []time.Duration{0, time.Second, 5 * time.Second, time.Minute} {
			w.nodes[2].kill()
			if lost := w.run(away); lost > 0 {
				t.Errorf("packets were lost for %s of %s without an agent", lost, away)
			}
			w.nodes[2].start()
			w.becomes("esp", 5*time.Second, 0)
		}
	})
}

func TestFlushedStatesAreNotInstalledAgain(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		for n := w.nodes[2]; w.dials < 10; w.becomes("esp", 2*time.Second, 300*time.Millisecond) {
			w.with(func() {
				clear(n.keys)
				clear(n.have.States)
				n.changed()
			})
		}
	})
}

func TestKeysEndWithTheirNode(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.with(func() { w.nodes[3].removed = true })
		w.becomes("esp", 2*time.Second, 0)
		w.with(func() {
			for s := range w.nodes[1].keys {
				if s.Node == 3 {
					t.Errorf("node1 still has %+v", s)
				}
			}
		})
	})
}

func TestOneNodeKeepsAPairOnWireGuard(t *testing.T) {
	for why, change := range map[string]func(*node){
		"the agent runs with --cipher wireguard": func(n *node) { n.forced = true },
		"the kernel has no ESP":                  func(n *node) { n.lacks = errors.New("the kernel has no ESP") },
	} {
		inWorld(t, 2, func(w *world) {
			w.nodes[2].kill()
			change(w.nodes[2])
			w.nodes[2].start()
			w.becomes("wireguard", time.Minute, 0)
			if got, want := w.nodes[1].says()+"; "+w.nodes[2].says(), "node2 wireguard on node2, "+why+"; node1 wireguard "+why; got != want {
				t.Errorf("the nodes report %q, want %q", got, want)
			}
			if h, _ := w.nodes[2].Read(); h.Index+len(h.States)+len(h.Policies) > 0 {
				t.Errorf("node2 is left with %+v", h)
			}
		})
	}
}

// Restarts, rotations and doubts come at any moment, also during an exchange of keys.
func TestNoOrderOfChangesLosesAPacket(t *testing.T) {
	for seed := range uint64(2) {
		inWorld(t, 3, func(w *world) {
			r := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // the test must repeat
			for step := range 60 {
				switch n := w.nodes[1+r.IntN(3)]; r.IntN(4) {
				case 0:
					n.kill()
					n.start()
				case 1:
					n.part.Doubt(w.nodes[1+r.IntN(3)].id())
				default:
					w.with(func() { w.generation++ })
				}
				if lost := w.run(time.Duration(r.ExpFloat64() * float64(2*time.Second))); lost > 0 {
					t.Fatalf("seed %d, step %d: packets were lost for %s", seed, step, lost)
				}
			}
			w.becomes("esp", time.Minute, 0)
		})
	}
}

func TestALargeClusterAsksOnlyWatchedNodes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, maxAsked+2)
		w.startAll()
		w.nodes[5].part.Watch([]string{"node9"})
		time.Sleep(5 * time.Second)
		if ways := w.ways(); ways["esp"] != 2 || ways["lost"] > 0 {
			t.Errorf("the ways are %v, and node5 reports %q", ways, w.nodes[5].says())
		}
	})
}

func FuzzProbe(f *testing.F) {
	f.Add(probe{Sent: 1, Echo: 2, EchoFull: 3, Full: true}.encode(100))
	f.Fuzz(func(t *testing.T, payload []byte) {
		epoch := time.Unix(0, 0)
		now, proof := epoch.Add(time.Hour), proof{since: epoch.Add(time.Minute)}
		if b, ok := decodeProbe(payload); ok {
			proof.hear(b, epoch, now)
		}
		if proof.passed.After(now) || proof.passedFull.After(now) {
			t.Errorf("a probe from the future has passed: %+v", proof)
		}
	})
}
