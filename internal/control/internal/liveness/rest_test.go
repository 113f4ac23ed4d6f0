package liveness

import (
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestRests(t *testing.T) {
	now := time.Now()
	s := New(nil, Config{Timers: Usual})
	nodes := []spec.Node{{ID: "lan", Status: spec.NodeReady}, {ID: "home", Status: spec.NodeReady, Addr: netip.MustParseAddr("240.85.0.2")}}
	live := map[string]spec.Liveness{}
	review := func(index uint64) bool { return s.rests.review(nodes, index, s.lastSeen, live, now, Usual) }
	s.Seen("lan")
	s.Seen("home")
	review(1)
	if rest, _ := s.Rest("lan"); rest != 0 {
		t.Errorf("a rest of %s right after a change", rest)
	}
	s.rests.changed = now.Add(-time.Minute)
	review(1)
	lan, lanEnded := s.Rest("lan")
	home, homeEnded := s.Rest("home")
	if lan != 4*time.Second || home != 10*time.Second {
		t.Fatalf("rests of %s and %s", lan, home)
	}
	s.Seen("lan")
	s.Seen("home")
	if due := s.lastSeen["home"].Sub(now); due < home {
		t.Errorf("a resting node's report is due in %s", due)
	}
	ended := func(ch <-chan struct{}) bool {
		select {
		case <-ch:
			return true
		default:
			return false
		}
	}
	live["lan"] = spec.PeerSuspect
	if calm := review(1); calm || !ended(lanEnded) || ended(homeEnded) || now.Sub(s.lastSeen["lan"]) != time.Second {
		t.Errorf("a suspect node must be asked alone, and be silent from then on: calm %v, silent for %s", calm, now.Sub(s.lastSeen["lan"]))
	}
	if review(2); !ended(homeEnded) || !s.lastSeen["home"].Equal(now) {
		t.Error("a change of the state must end all rests")
	}
}

func TestLateNodeGetsLonger(t *testing.T) {
	now, tune := time.Unix(1000, 0), Usual
	tune.late = func(string) time.Duration { return 2 * time.Second }
	nodes := []spec.Node{{ID: "a", Status: spec.NodeReady}, {ID: "b", Status: spec.NodeReady}}
	for _, c := range []struct {
		silent time.Duration
		gossip spec.Liveness
		down   bool
	}{{34 * time.Second, spec.PeerSuspect, false}, {36 * time.Second, spec.PeerSuspect, true}, {4 * time.Second, spec.PeerDead, true}} {
		seen := func(string) time.Time { return now.Add(-c.silent) }
		if got := judge(nodes, "a", seen, map[string]spec.Liveness{"b": c.gossip}, nil, now, tune); (len(got) > 0) != c.down {
			t.Errorf("silent for %s, and %s in gossip: %v", c.silent, c.gossip, got)
		}
	}
}

func TestStalledLeaderBlamesNobody(t *testing.T) {
	now := time.Unix(1000, 0)
	seen := map[string]time.Time{"waited": now.Add(-21 * time.Second), "spoke": now.Add(-time.Second), "rests": now.Add(time.Second)}
	excuse(seen, 20*time.Second, now)
	for id, want := range map[string]time.Duration{"waited": time.Second, "spoke": 0, "rests": -time.Second} {
		if got := now.Sub(seen[id]); got != want {
			t.Errorf("%s is silent for %s, want %s", id, got, want)
		}
	}
}

func TestAgentThatIsBackGetsTimeToReport(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	r, seen := returns{}, map[string]time.Time{"restarts": at(0), "mute": at(0)}
	for _, step := range []struct {
		now    int64
		gossip spec.Liveness
		since  int64
	}{{5, spec.PeerSuspect, 0}, {13, spec.PeerAlive, 10}, {20, spec.PeerSuspect, 10}, {22, spec.PeerAlive, 10}} {
		r.review(seen, map[string]spec.Liveness{"restarts": step.gossip, "mute": spec.PeerAlive}, at(step.now), Usual)
		if !seen["restarts"].Equal(at(step.since)) || !seen["mute"].Equal(at(0)) {
			t.Errorf("at %d s the silences count from %v", step.now, seen)
		}
	}
}
