package process

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// TestSpool: a slow disk gets every line. One that stalls holds the program up only once, and learns what it has missed.
func TestSpool(t *testing.T) {
	for name, takes := range map[string]time.Duration{"slow": diskPatience / 2, "stalled": time.Hour} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				var kept, dropped int
				var told error
				s := &spool{tell: func(err error) { told = err }, store: func(lines []byte, gap int) {
					time.Sleep(takes)
					kept, dropped = kept+bytes.Count(lines, []byte("\n")), dropped+gap
				}}
				const lines = 5000
				began := time.Now()
				for range lines {
					s.add('o', bytes.Repeat([]byte("x"), 1000), true)
				}
				s.flush()
				took := time.Since(began)
				time.Sleep(4 * time.Hour)
				synctest.Wait()
				if stalls := takes > diskPatience; kept+dropped != lines || stalls != (dropped > 0) || stalls != errors.Is(told, errStalls) || stalls && took > 2*diskPatience {
					t.Errorf("%d lines kept and %d dropped in %s; told: %v", kept, dropped, took, told)
				}
			})
		})
	}
}
