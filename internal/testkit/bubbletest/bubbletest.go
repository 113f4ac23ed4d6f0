// Package bubbletest runs tests in virtual time, also with the race detector.
package bubbletest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

var (
	mu      sync.Mutex
	running int // bubbles
	before  int // GOMAXPROCS before the first of them
)

// Run is [synctest.Test]. With the race detector, the process uses one thread at a time meanwhile.
//
// All timers of a bubble share one context of the detector, which crashes if two threads run timers at once
// (https://go.dev/issue/78156). It still finds races on one thread, because it compares the order of accesses and
// not their times.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceDetector {
		enter()
		defer leave()
	}
	synctest.Test(t, test)
}

func enter() {
	mu.Lock()
	defer mu.Unlock()
	if running++; running == 1 {
		before = runtime.GOMAXPROCS(1)
	}
}

func leave() {
	mu.Lock()
	defer mu.Unlock()
	if running--; running == 0 {
		runtime.GOMAXPROCS(before)
	}
}
