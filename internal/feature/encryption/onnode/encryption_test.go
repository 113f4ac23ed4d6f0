package onnode

import (
	"errors"
	"testing"
	"time"
)

// TestEncryptsLazily: the kernel is not asked for WireGuard before the cluster needs it, and again
// while it has none.
func TestEncryptsLazily(t *testing.T) {
	asked, installed, works := 0, errors.New("not installed"), errors.New("no module")
	c := Config{WireGuard: func() error { asked++; return works }, WireGuardInstalled: func() error { return installed }}
	var e encrypts
	now := time.Now()
	step := func(needed bool, want error, times int) {
		t.Helper()
		if err := e.check(c, needed, now); err != want || asked != times {
			t.Errorf("error %v, want %v; the kernel was asked %d times, want %d", err, want, asked, times)
		}
	}
	step(false, installed, 0)
	installed = nil
	step(false, nil, 0)
	step(true, works, 1)
	step(true, works, 1)
	now = now.Add(probeAgain)
	step(false, works, 1)
	works = nil
	step(true, nil, 2)
	now = now.Add(probeAgain)
	step(true, nil, 2)
}
