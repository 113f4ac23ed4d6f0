package liveness

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/model/pace"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

func readyNodes(count int) (nodes []spec.Node) {
	for i := range count {
		nodes = append(nodes, spec.Node{ID: strconv.Itoa(i), Status: spec.NodeReady, GossipPort: i})
	}
	return nodes
}

func TestRestraint(t *testing.T) {
	const usual = 15 * time.Second
	nodes, r := readyNodes(1000), restraint{began: time.Unix(0, 0)}
	for _, step := range []struct {
		what           string
		at, late, down int
		want           time.Duration
	}{
		{"a new leader", 1, 0, 0, 75 * time.Second},
		{"later", 80, 0, 0, usual},
		{"the agents of two racks are gone", 90, 100, 0, usual},
		{"overload", 100, 101, 0, holdMost},
		{"most have caught up", 114, 5, 0, holdMost},
		{"the last ones have not", 115, 5, 0, usual},
		{"nodes that are down are not late", 200, 310, 300, usual},
	} {
		for i := range step.down {
			nodes[i].Status = spec.NodeDown
		}
		late := func(id string) bool { i, _ := strconv.Atoi(id); return i < step.late }
		if got := r.limit(nodes, late, time.Unix(int64(step.at), 0), usual); got != step.want {
			t.Errorf("%s: down after %v, want %v", step.what, got, step.want)
		}
	}
}

func TestReportPace(t *testing.T) {
	for nodes, want := range map[int]time.Duration{65: 2, 400: 2, 401: 3, 1000: 5, 5000: 5} {
		if got := pace.Reports(nodes); got != want {
			t.Errorf("%d nodes: pace %d, want %d", nodes, got, want)
		}
	}
}

// TestDeadAmongManyLate: machines that respond don't keep the leader from looking at others.
func TestDeadAmongManyLate(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var ms machines
		defer ms.wg.Wait()
		defer cancel()
		var got map[string]spec.Liveness
		for range 3 * time.Second / monitorInterval {
			got = ms.liveness(ctx, readyNodes(1000), func(_ context.Context, at netip.AddrPort) bool { return at.Port() != 999 }, func(string) bool { return true })
			time.Sleep(monitorInterval)
		}
		if want := map[string]spec.Liveness{"999": spec.PeerDead}; !maps.Equal(got, want) {
			t.Errorf("dead are %v, want %v", got, want)
		}
	})
}

func numberedNode(i int) spec.Node {
	return spec.Node{ID: fmt.Sprint("id", i), Name: fmt.Sprint("n", i), Addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), ControlPort: 1, GossipPort: 2, Level: state.Level}
}

func TestLeaderLooksAtSilentMachines(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		// The first reports. The second has no agent, and the third no machine.
		nodes := []spec.Node{numberedNode(1), numberedNode(2), numberedNode(3)}
		present := func(_ context.Context, at netip.AddrPort) bool { return at.Addr() == nodes[1].Addr }
		var ms machines
		for _, want := range []map[string]spec.Liveness{nil, nil, {"id3": spec.PeerDead}} {
			if got := ms.liveness(t.Context(), nodes, present, func(id string) bool { return id != "id1" }); !maps.Equal(got, want) {
				t.Errorf("dead are %v, want %v", got, want)
			}
			time.Sleep(time.Second)
		}
		if got := ms.liveness(t.Context(), nodes, present, func(string) bool { return false }); len(got) > 0 {
			t.Errorf("all report, and dead are %v", got)
		}
		ms.wg.Wait()
	})
}

func TestSilenceBeginsAtTheJoin(t *testing.T) {
	tuning := Usual
	n, lastSeen, joined := numberedNode(2), map[string]time.Time{}, time.Now()
	n.Status = spec.NodeReady
	for down, now := range []time.Time{joined, joined.Add(tuning.DownRegardless + time.Second)} {
		if got := judge([]spec.Node{n}, "id1", silentSince(lastSeen, now), nil, nil, now, tuning); len(got) != down {
			t.Errorf("%s after a node joined, without a report: %v", now.Sub(joined), got)
		}
	}
}
