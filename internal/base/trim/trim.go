// Package trim returns the garbage of an idle process to the system. Go lets a heap grow to twice of what is in use,
// and gives pages back only over minutes. That is right for a busy process, which trim leaves alone.
package trim

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	every = 5 * time.Second
	// idleRate is how many bytes an idle process allocates in that time at most.
	idleRate = 8 << 20
	// minSpare is how many bytes are worth a collection.
	minSpare = 32 << 20
)

// heap has sizes in bytes.
type heap struct {
	allocated uint64 // in all, so far
	live      uint64 // at the last collection
	held      uint64 // of the system, for objects and free
}

func read() heap {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(s)
	return heap{s[0].Value.Uint64(), s[1].Value.Uint64(), s[2].Value.Uint64() + s[3].Value.Uint64()}
}

// due reports whether to collect. The cost of that grows with the live heap, so more must be gained in a larger one.
func (h heap) due(before heap) bool {
	return h.allocated-before.allocated <= idleRate && h.held >= h.live+max(minSpare, h.live/2)
}

// Run trims the heap whenever that is due, until ctx ends.
func Run(ctx context.Context) {
	for before := read(); sleep.Beat(ctx, every); {
		now := read()
		if now.due(before) {
			debug.FreeOSMemory()
		}
		before = now
	}
}
