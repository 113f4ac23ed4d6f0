package paths

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// partnered returns a Watcher of node a, whose partners b and c have tasks on an encrypted network with keys of generation 1.
func partnered(encryptAll bool) *Watcher {
	v := &spec.View{Self: "a", Encryption: spec.Encryption{Use: 1}, EncryptAll: encryptAll,
		Networks: []spec.Network{{ID: "net", Name: "app", Driver: spec.DriverOverlay, Encrypted: true}}}
	for i, id := range []string{"a", "b", "c"} {
		v.Peers = append(v.Peers, spec.Peer{ID: id, Name: id, Number: i + 1, Answers: true})
		v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: id, Network: "net", Node: id})
	}
	w := New(Config{View: func() *spec.View { return v }, Self: func() identity.Identity { return identity.Identity{} },
		Failed: func() []reconcile.ObjectStatus { return nil }})
	w.Follow(v)
	return w
}

func TestSilentTunnelsCostReplicasOnlyAfterARepeatedHandshake(t *testing.T) {
	inside := func(number int, generation uint64) netip.Addr { return spec.EncryptedAddr(number, generation).Addr() }
	both := []netip.Addr{inside(2, 1), inside(3, 1)}
	for name, c := range map[string]struct {
		first, last       []netip.Addr
		between           time.Duration
		broken, undecided bool
		named             int
	}{
		"before the first handshake": {both, both, 0, false, true, 0},
		"one handshake was lost":     {both, both, 6 * time.Second, false, true, 2},
		"blocked":                    {both, both, tunnelPatience, true, false, 2},
		"one has answered":           {both, both[:1], time.Minute, false, false, 1},
		"one is new":                 {both[:1], both, time.Minute, false, true, 1},
		"new keys":                   {[]netip.Addr{inside(2, 2), inside(3, 2)}, []netip.Addr{inside(2, 2), inside(3, 2)}, time.Minute, false, false, 2},
		"one node with two keys":     {[]netip.Addr{inside(2, 1), inside(2, 2)}, []netip.Addr{inside(2, 1), inside(2, 2)}, time.Minute, false, false, 2},
	} {
		w, began := partnered(false), time.Now().Add(-time.Hour) // the age of a reading proves nothing
		w.tunnels.note(c.first, began)
		w.tunnels.note(c.last, began.Add(c.between))
		var req shoalv1.ReportRequest
		w.Report(&req)
		if broken := len(req.Broken) > 0; broken != c.broken || w.undecided() != c.undecided || len(w.Unheard()) != c.named {
			t.Errorf("%s: broken %t, undecided %t, doctor names %v", name, broken, w.undecided(), w.Unheard())
		}
	}
}

func TestANewEncryptedPathIsReportedLate(t *testing.T) {
	for _, c := range []struct {
		encrypted bool
		silent    time.Duration
		want      []string
	}{{false, 5 * time.Second, []string{"b", "c"}}, {true, 6 * time.Second, nil}, {true, 10 * time.Second, []string{"b", "c"}}} {
		w := partnered(c.encrypted)
		for ago := c.silent; ago >= 0; ago -= pathTick {
			w.paths.tick(time.Now().Add(-ago))
		}
		var req shoalv1.ReportRequest
		w.Report(&req)
		if dark, _ := w.paths.dark(); len(dark) != 2 || !slices.Equal(req.DarkPeers, c.want) || w.undecided() != (c.want == nil) {
			t.Errorf("%+v: the node avoids %d nodes, and reports %v", c, len(dark), req.DarkPeers)
		}
	}
}

func TestAReplicaWaitsForNewTunnels(t *testing.T) {
	peer := []netip.Addr{spec.EncryptedAddr(2, 1).Addr()}
	for name, c := range map[string]struct {
		silent time.Duration // before the replica came
		want   int           // readings
	}{"just added": {-1, 3}, "new": {time.Second, 3}, "blocked": {silentAfter, 0}} {
		w, readings := partnered(false), 0
		if now := time.Now(); c.silent >= 0 {
			w.tunnels.note(peer, now.Add(-c.silent))
			w.tunnels.note(peer, now)
		}
		w.cfg.Reread = func() { readings++ }
		w.cfg.Unheard = func() []netip.Addr { return peer[:1-readings/3] }
		if err := w.Probed(t.Context()); err != nil || readings != c.want {
			t.Errorf("%s: %d readings, want %d: %v", name, readings, c.want, err)
		}
	}
}
