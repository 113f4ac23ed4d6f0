package trim

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestDue(t *testing.T) {
	const mb = 1 << 20
	for name, c := range map[string]struct {
		heap
		want bool
	}{
		"idle, with much garbage":     {heap{allocated: mb, live: 60 * mb, held: 120 * mb}, true},
		"busy":                        {heap{allocated: 50 * mb, live: 60 * mb, held: 120 * mb}, false},
		"small":                       {heap{allocated: mb, live: 10 * mb, held: 30 * mb}, false},
		"large, with little to spare": {heap{allocated: mb, live: 500 * mb, held: 600 * mb}, false},
	} {
		if got := c.due(heap{}); got != c.want {
			t.Errorf("%s: due is %t", name, got)
		}
	}
}

func TestTrimmingEndsTheNeed(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.KeepAlive(make([]byte, 2*minSpare))
	if h := read(); !h.due(h) {
		t.Fatalf("not due with %+v", h)
	}
	debug.FreeOSMemory()
	if h := read(); h.due(h) {
		t.Errorf("still due with %+v", h)
	}
}
