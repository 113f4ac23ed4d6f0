package integration

import (
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/chaos"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
)

// TestChaos gives a lab random commands and faults for a while, and holds it against
// what is promised; see package chaos and docs/design/chaos.md. SHOAL_CHAOS_SEED repeats a
// run, SHOAL_CHAOS_SECONDS makes it longer, or shorter.
func TestChaos(t *testing.T) {
	long(t)
	t.Parallel()
	runChaos(t, chaos.Options{Name: "chaos"}, "")
}

// runChaos runs chaos with a lab's name and the options that flags give to 'make chaos'.
func runChaos(t *testing.T, o chaos.Options, flags string) chaos.Report {
	seed, length := seedtest.Get(t, 1, "SHOAL_CHAOS_SEED"), 2*time.Minute
	if v := os.Getenv("SHOAL_CHAOS_SECONDS"); v != "" {
		n, err := strconv.ParseUint(v, 10, 32)
		if err != nil {
			t.Fatalf("SHOAL_CHAOS_SECONDS=%s: want a number: %v", v, err)
		}
		length = time.Duration(n) * time.Second
	}
	o.Seed, o.Duration, o.Bin, o.Name, o.Out = seed, length, bin, labName(o.Name), t.Output()
	r, err := chaos.Run(t.Context(), o)
	t.Logf("seed %d: %s", seed, r)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range r.Problems {
		t.Errorf("make chaos SEED=%d CHAOS=%s: %s", seed, flags, p)
	}
	alone := r.Concurrent == 0 && !o.Deploys && !o.Data
	if alone || min(r.Rounds, r.Commands, r.Requests, r.Traces) == 0 {
		t.Errorf("nothing was done: %s", r)
	}
	return r
}
