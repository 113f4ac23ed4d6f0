package integration

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/chaos"
)

// TestChaosOfData gives commands and faults to services that write to each kind of mount. An observer checks their records.
func TestChaosOfData(t *testing.T) {
	long(t)
	t.Parallel()
	if r := runChaos(t, chaos.Options{Name: "data", Data: true}, "-data"); len(r.Problems) == 0 && r.Records == 0 {
		t.Errorf("the observer has seen no record: %s", r)
	}
}
