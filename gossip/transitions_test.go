package gossip

import (
	"bytes"
	"context"
	"crypto"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalnet/shoal/gossip/gossiptest"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
)

// TestTransitions compares a node's verdicts with testdata/TestTransitions.txt. Each row brings another node into a
// state, lets one event happen, and leaves that node silent. The row has all that follows, with its time in seconds
// since the event: changes of the Snapshot, hints to a third node, accusations, and the last look at the machine.
func TestTransitions(t *testing.T) {
	// The states by the steps that lead there. A duration is a silence.
	small := [][2]string{
		{"joined", "join"},
		{"alive", "join 250ms answer"},
		{"one miss", "join 250ms answer 500ms"},
		{"suspect", "join 250ms answer 750ms"},
		{"accused", "join 250ms answer 2s"},
		{"slow", "join 1s answer-first answer 1250ms answer-first answer"},
		{"dead for memberlist, answers", "join 250ms answer verdict"},
		{"dead for memberlist, unheard", "join verdict"},
		{"dead for memberlist, slow and silent", "join 1s answer-first answer 1250ms answer-first answer 5s verdict"},
		{"without agent", "join 250ms answer 2s verdict"},
		{"without agent for long", "join 250ms answer 2s verdict 13s"},
		{"left", "join 250ms answer leave"},
		{"forgotten", "join 250ms answer forget"},
		{"removed", "join 250ms answer remove"},
		{"recalled", "recall"},
	}
	large := [][2]string{
		{"new partner", ""},
		{"alive", "share 250ms answer"},
		{"one miss", "share 250ms answer 500ms"},
		{"suspect", "share 250ms answer 1s"},
		{"without agent", "share 250ms answer 4s"},
		{"without agent for long", "share 250ms answer 17s"},
		{"down", "share 250ms answer down 2s"},
		{"left", "share 250ms answer leave"},
	}
	events := strings.Fields("0s answer hint leave restart forget remove assign machine rescope")
	golden := goldentest.Open(t)
	for _, c := range []struct {
		name         string
		scoped, mesh bool
		states       [][2]string
		events       []string
	}{
		{"small", false, false, small, append([]string{"join", "update", "verdict"}, events...)},
		{"large", true, false, large, append([]string{"down"}, events...)},
		{"small mesh", false, true, small[:5], []string{"0s", "answer", "verdict"}},
		{"large mesh", true, true, large[:4], []string{"0s", "answer", "hint", "down"}},
	} {
		for _, state := range c.states {
			var rows []string
			listed := !strings.Contains(state[1], "verdict") && state[1] != "recall"
			for _, event := range c.events {
				if !listed && (event == "update" || event == "verdict") {
					continue // memberlist says neither of a node that it doesn't list
				}
				for _, there := range []bool{false, true} {
					inVirtualTime(t, func(t *testing.T) {
						w := newWitness(t, c.scoped, c.mesh, there)
						for _, step := range strings.Fields(state[1]) {
							w.do(step)
						}
						machine := map[bool]string{false: "gone", true: "there"}[there]
						rows = append(rows, fmt.Sprintf("%-7s | machine %-5s | %s", event, machine, w.after(event)))
					})
				}
			}
			golden.Check(c.name+": "+state[0], strings.Join(rows, "\n"))
		}
	}
}

// witness is node 1, which judges node 2. Node 2 doesn't run: the test speaks for it, and for memberlist. Node 3 runs,
// and gets the hints.
type witness struct {
	*Gossip
	t     *testing.T
	nodes map[string]NodeInfo
	third *Gossip
	key   crypto.Signer // of node 2
	said  *record       // by node 2

	large, down, removed bool // as the managers say

	notes    sync.Mutex
	there    bool // the machine of node 2 answers
	began    time.Time
	lastLook time.Time
	hints    []time.Time
}

// hintTap notes the hints that a witness sends.
type hintTap struct {
	memberlist.Transport
	w *witness
}

func (h hintTap) WriteTo(b []byte, addr string) (time.Time, error) {
	text, _ := h.w.sealer.openFrame(slices.Clone(b), h.w.sealer.packet)
	if addr == h.w.third.addr.String() && bytes.Contains(text, (&message{header: h.w.header(msgSilent), node: nodeID(2)}).encode()) {
		h.w.notes.Lock()
		h.w.hints = append(h.w.hints, time.Now())
		h.w.notes.Unlock()
	}
	return h.Transport.WriteTo(b, addr)
}

func newWitness(t *testing.T, large, mesh, there bool) *witness {
	w := &witness{t: t, nodes: map[string]NodeInfo{}, said: newRecord(nodeID(2)), large: large, there: there}
	w.said.epoch = 1
	noDisk := filepath.Join(t.TempDir(), "file") // saves the time of the writes
	if err := os.WriteFile(noDisk, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	network := gossiptest.NewNetwork(1)
	for i := 1; i <= 3; i++ {
		at, key := nodeAddr(i), newSigner()
		if i == 2 && mesh {
			at = meshAddr(i)
		}
		w.nodes[nodeID(i)] = NodeInfo{Number: i, Addr: at.Addr(), GossipPort: int(at.Port()), Keys: []crypto.PublicKey{key.Public()}}
		if i == 2 {
			w.key = key
			continue
		}
		tr, err := network.Bind(at)
		if err != nil {
			t.Fatal(err)
		}
		cfg := Config{NodeID: nodeID(i), Cluster: "testcluster", Addr: at.Addr(), Port: int(at.Port()), Keys: testRing, Signer: key,
			DataDir: noDisk, Log: slog.New(slog.DiscardHandler), Transport: tr}
		g := &w.third
		if i == 1 {
			g, cfg.Transport, cfg.Present = &w.Gossip, hintTap{tr, w}, w.look
		}
		*g, err = Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
	}
	w.tell()
	w.third.SetEndpoints(nil)
	w.third.Distances().Watch(nil)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, g := range []*Gossip{w.Gossip, w.third} {
		running.Go(func() { _ = g.Run(t.Context()) })
	}
	w.do("2007ms") // no step falls on a round
	return w
}

func (w *witness) look(context.Context, netip.AddrPort) bool {
	time.Sleep(3 * time.Millisecond) // no answer falls on a round
	w.notes.Lock()
	defer w.notes.Unlock()
	w.lastLook = time.Now()
	return w.there
}

// tell gives the nodes what the managers say. Node 3 never hears of node 2.
func (w *witness) tell() {
	for g, numbers := range map[*Gossip][]int{w.Gossip: {1, 2, 3}, w.third: {1, 3}} {
		d, shared := Directory{Nodes: map[string]NodeInfo{}}, Network{ID: "net"}
		for _, i := range numbers {
			if i != 2 || !w.removed {
				d.Nodes[nodeID(i)], shared.Hosts = w.nodes[nodeID(i)], append(shared.Hosts, nodeID(i))
			}
		}
		if w.large {
			d.Scope = &Scope{Networks: []Network{shared}, Down: map[string]bool{nodeID(2): w.down}}
		}
		g.SetDirectory(d)
	}
}

// speak has node 2 publish its record.
func (w *witness) speak(left bool) {
	w.said.write(nil, left, time.Now())
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.said.since(0, 0, true); w.large {
		w.takeShare(d, cover{networks: []string{"net"}})
	} else {
		w.accept(d, time.Now(), false)
	}
}

// answer has node 2 answer its last open ping, or its first.
func (w *witness) answer(first bool) {
	if w.large {
		w.onStatus(&message{header: header{from: nodeID(2)}, status: status{answer: true, epoch: w.said.epoch, seq: w.said.seq}})
		return
	}
	var open []uint32
	w.mu.Lock()
	for seq, id := range w.detector.asked {
		if id == nodeID(2) {
			open = append(open, seq)
		}
	}
	w.mu.Unlock()
	if len(open) > 0 && first {
		w.detector.answer(slices.Min(open))
	} else if len(open) > 0 {
		w.detector.answer(slices.Max(open))
	}
}

func (w *witness) do(step string) {
	defer synctest.Wait()
	id, at := nodeID(2), w.nodes[nodeID(2)].at()
	node := &memberlist.Node{Name: id, Addr: net.IP(at.Addr().AsSlice()), Port: at.Port()}
	switch step {
	case "join":
		(&delegate{w.Gossip}).NotifyJoin(node)
		w.wall.mu.Lock()
		w.wall.heard[id] = voucher{}
		w.wall.mu.Unlock()
		w.speak(false)
	case "update":
		(&delegate{w.Gossip}).NotifyUpdate(node)
	case "verdict":
		(&delegate{w.Gossip}).NotifyLeave(node)
	case "answer", "answer-first":
		w.answer(step == "answer-first")
	case "hint":
		w.onSilent(&message{node: id})
	case "share", "leave":
		w.speak(step == "leave")
	case "restart":
		w.said = newRecord(id)
		w.said.epoch = 2
		w.speak(false)
	case "forget":
		w.Forget(id)
	case "remove", "assign":
		w.removed = step == "remove"
		w.tell()
	case "down":
		w.down = true
		w.tell()
	case "rescope":
		w.large = !w.large
		w.tell()
	case "machine": // it goes, or comes back
		w.notes.Lock()
		w.there = !w.there
		w.notes.Unlock()
	case "recall":
		d := w.said.write(nil, false, time.Now())
		d.sig, _ = sign(w.key, w.recordText(d))
		w.mu.Lock()
		w.remembered = map[string]keptRecord{id: {Addr: at, d: d}}
		w.mu.Unlock()
		w.Recall()
	default:
		silence, err := time.ParseDuration(step)
		if err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(silence)
	}
}

// verdict returns what the Snapshot says of node 2.
func (w *witness) verdict() string {
	for _, m := range w.Snapshot().Members {
		if m.ID == nodeID(2) && m.Away {
			return "away"
		} else if m.ID == nodeID(2) {
			return m.Liveness.String()
		}
	}
	return "absent"
}

// after returns the verdicts before and after an event, and what follows in the silence.
func (w *witness) after(event string) string {
	const step, silence = 250 * time.Millisecond, 20 * time.Second
	before := w.verdict()
	w.notes.Lock()
	w.began, w.hints = time.Now(), nil
	w.notes.Unlock()
	accused := w.stats.accused.Load()
	w.do(event)
	last := w.verdict()
	out := []string{before + " > " + last}
	at := func(t time.Time) string {
		return fmt.Sprintf("%.2f", (t.Sub(w.began) + step - 1).Truncate(step).Seconds())
	}
	var accusations []string
	for range silence / step {
		w.do(step.String())
		if is := w.verdict(); is != last {
			out, last = append(out, is+" "+at(time.Now())), is
		}
		if n := w.stats.accused.Load(); n != accused {
			accusations, accused = append(accusations, at(time.Now())), n
		}
	}
	w.notes.Lock()
	defer w.notes.Unlock()
	var hints, looks []string
	for _, t := range w.hints {
		hints = append(hints, at(t))
	}
	if w.lastLook.After(w.began) {
		looks = append(looks, at(w.lastLook))
	}
	for i, times := range [][]string{hints, accusations, looks} {
		if len(times) > 0 {
			out = append(out, []string{"hints ", "accusations ", "last look "}[i]+strings.Join(times, " "))
		}
	}
	return strings.Join(out, ", ")
}
