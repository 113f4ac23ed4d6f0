package integration

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/chaos"
)

// TestChaosOfDeploys overlaps deploys with other commands and with half-dead machines. An observer checks each result.
func TestChaosOfDeploys(t *testing.T) {
	long(t)
	t.Parallel()
	if r := runChaos(t, chaos.Options{Name: "deploys", Deploys: true}, "-deploys"); len(r.Problems) == 0 && r.Looks == 0 {
		t.Errorf("the observer has looked at nothing: %s", r)
	}
}
