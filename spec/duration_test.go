package spec

import (
	"testing"
	"time"
)

func TestExplicitDuration(t *testing.T) {
	const ms = time.Millisecond
	for given, want := range map[time.Duration]time.Duration{
		0: ms, 1: ms, ms: ms, 2*ms + 1: 2 * ms, time.Minute: time.Minute, -1: -ms, -time.Second: -time.Second,
	} {
		if got := ExplicitDuration(given); got != want {
			t.Errorf("%s becomes %s, want %s", given, got, want)
		}
	}
}
