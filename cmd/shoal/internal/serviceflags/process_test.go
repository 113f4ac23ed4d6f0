package serviceflags

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/api"
)

func TestNoGraceIsNotTheDefault(t *testing.T) {
	for given, want := range map[time.Duration]time.Duration{0: time.Millisecond, time.Microsecond: time.Millisecond, time.Minute: time.Minute} {
		s, err := created(t, "--stop-grace-period", given.String(), "--", "true")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := api.ToTaskSpec(s.Task); err != nil || got.Grace() != want {
			t.Errorf("a grace period of %s becomes %s (%v), want %s", given, got.Grace(), err, want)
		}
	}
}
