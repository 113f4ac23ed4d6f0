package kernel

import (
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

func TestUpToDateNeedsAPass(t *testing.T) {
	if got := passed("kernel", reconcile.Pass{}); strings.Contains(got, "up to date") {
		t.Errorf("before the first pass: %q", got)
	}
	const want = "the kernel is up to date; the last pass took 2ms"
	if got := passed("kernel", reconcile.Pass{Gen: 1, Elapsed: 2 * time.Millisecond}); got != want {
		t.Errorf("after a pass: %q, want %q", got, want)
	}
}
