package onnode

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/feature/evidence"
)

// step reads the new sightings, and returns when it is due again. With urgent, it judges them at once.
func (w *Witness) step(urgent bool) time.Duration {
	s := w.scene()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.watcher == nil {
		return idle
	}
	now := time.Now() // all sightings before this time are read below
	w.read(s)
	w.tracker.Captured += w.capture.advance(now, w.load.Busy)
	if urgent || now.Sub(w.judged) >= judgeEvery {
		w.judge(s, now)
	}
	err := errors.Join(w.cover(s, now), w.preferTraces(now), w.switchCapture(now))
	if err != nil {
		w.cfg.Log.Warn("can't set up the programs that see packets, so trace and doctor may miss some", "error", err)
	}
	return w.nextStep(s)
}

// read passes the new sightings to the tracker.
func (w *Witness) read(s evidence.Scene) {
	w.load = w.watcher.Read(func(x evidence.Sighting) {
		if !s.Overheard(x) {
			w.tracker.See(x, w.capture.on())
			w.pending = true
		}
	})
	if w.load.Lost {
		w.tracker.Interrupt()
	}
}

func (w *Witness) judge(s evidence.Scene, now time.Time) {
	w.pending, w.judged = w.tracker.Judge(s, now), now
	w.tracker.Expire(now)
	w.priority = w.tracker.CapturePriority(now)
	if w.load.Suspects {
		w.priority = max(w.priority, evidence.LowPriority)
	}
}

// nextStep returns how long the next step can wait if no sighting comes.
func (w *Witness) nextStep(s evidence.Scene) time.Duration {
	switch {
	case w.outdated(s):
		return batch
	case w.pending, w.traced(), w.load.Busy:
		return judgeEvery
	case !w.capture.on():
		return minBackoff / 2
	}
	return idle
}

// traced reports whether a trace watches this node.
func (w *Witness) traced() bool { return len(w.tags) > 0 }

// outdated reports whether the programs may lack a namespace or a port.
func (w *Witness) outdated(s evidence.Scene) bool {
	return w.covered.Load() != s.View || w.routes != s.Routes
}

// cover tells the programs the node's namespaces and ports. Without a trace, it takes at most a hundredth of the time.
func (w *Witness) cover(s evidence.Scene, now time.Time) error {
	due := now.After(w.coverAfter) || w.traced()
	if !w.outdated(s) || !due {
		return nil
	}
	start := time.Now()
	w.covered.Store(s.View)
	err := w.watcher.Cover(s.Places(), s.Ports(), s.OnLAN())
	w.routes, w.coverAfter = s.Routes, start.Add(min(100*time.Since(start), time.Second))
	return err
}

// preferTraces forgets the traces that have ended, and tells the programs the others.
func (w *Witness) preferTraces(now time.Time) error {
	if !w.traced() {
		return nil
	}
	maps.DeleteFunc(w.tags, func(_ uint32, end time.Time) bool { return !now.Before(end) })
	return w.watcher.Prefer(slices.Collect(maps.Keys(w.tags)), now.Before(w.liveUntil))
}

// switchCapture turns the capture on or off, if that is due.
func (w *Witness) switchCapture(now time.Time) error {
	on := w.capture.wanted(now, w.load.Busy, w.traced(), w.priority)
	if on == w.capture.on() {
		return nil
	}
	w.tracker.Interrupt()
	err := w.watcher.Capture(on)
	w.capture.turn(now, on && err == nil)
	return err
}
