package integration

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/chaos"
)

// TestShortChaos: the leader is paused, cut off and loses its power, while clients at all nodes give
// commands. These are linearizable, and the cluster recovers; see docs/design/chaos.md.
func TestShortChaos(t *testing.T) {
	t.Parallel()
	faults := []string{"stop-agent", "partition", "power-loss"}
	r, err := chaos.Run(t.Context(), chaos.Options{Seed: 1, Duration: time.Minute, Rounds: 1, Nodes: 4,
		LeaderFaults: faults, Bin: bin, Name: labName("short"), Out: t.Output()})
	t.Log(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range r.Problems {
		t.Error(p)
	}
	if r.Faults != len(faults) || r.Concurrent == 0 || r.Requests == 0 || r.Traces == 0 {
		t.Errorf("not all was done: %s", r)
	}
}
