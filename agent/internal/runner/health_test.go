package runner

import (
	"testing"
	"time"
)

// A start interval ends with the start period. A replica isn't given up before that interval has passed, though.
func TestLongStartInterval(t *testing.T) {
	b := newBench(t)
	h := quickly(1)
	h.StartPeriod, h.StartInterval = 20*time.Millisecond, time.Hour
	open := b.gate("start t1")
	b.give(true, replica(h))
	b.await("start t1")
	b.sick("t1", "warming up")
	b.listens("t1", true)
	open()
	b.await("t1: starting not healthy yet: exit status 1: warming up")
	b.sick("t1", "still warming up")
	b.await("t1: starting not healthy yet: exit status 1: still warming up")
	b.sick("t1", "")
	b.await("t1: running")
}
