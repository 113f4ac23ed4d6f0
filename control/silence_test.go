package control

import (
	"context"
	"maps"
	"net/netip"
	"strconv"
	"testing"
	"time"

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
		if got := ReportPace(nodes); got != want {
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
