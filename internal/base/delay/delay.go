// Package delay lets timers grow with the delays that a node measures, and shrink again. It is pure.
package delay

import (
	"math"
	"time"
)

const (
	// Noise is the longest delay that a machine with enough time for the agent shows. It lengthens no timer.
	Noise = 50 * time.Millisecond
	// halfLife is the time in which a Peak forgets half of a delay.
	halfLife = 20 * time.Second
)

// Peak is the longest recent delay. It rises at once and falls slowly, so it suits the timers that replace something.
// The zero value has measured nothing.
type Peak struct {
	most time.Duration
	at   time.Time
}

// Note takes a delay that has ended at a time.
func (p *Peak) Note(d time.Duration, now time.Time) {
	if d > Noise && d >= p.At(now) {
		p.most, p.at = d, now
	}
}

// At returns the delay that is left at a time, or 0 if that is noise.
func (p *Peak) At(now time.Time) time.Duration {
	if p.most == 0 {
		return 0
	}
	left := time.Duration(float64(p.most) * math.Exp2(-float64(max(now.Sub(p.at), 0))/float64(halfLife)))
	if left <= Noise {
		return 0
	}
	return left
}

// Stretch returns a timer for a node with a delay: the usual time and so many times the delay, but no more than most.
// A usual time above most stays.
func Stretch(usual, delay time.Duration, times int, most time.Duration) time.Duration {
	return max(usual, min(usual+time.Duration(times)*delay, most))
}

// repeatWithin is the time in which a second delay makes a Gauge rise.
const repeatWithin = 10 * time.Second

// Gauge is a Peak of delays that repeat. A single stall counts for nothing, so a Gauge suits the timers whose growth a
// client would notice. The zero value has measured nothing.
type Gauge struct {
	peak   Peak
	last   time.Duration
	lastAt time.Time
}

// Note takes a delay that has ended at a time. Delays that overlap are one stall.
func (g *Gauge) Note(d time.Duration, now time.Time) {
	if began := now.Add(-d); d > 2*Noise && !began.Before(g.lastAt) {
		if began.Sub(g.lastAt) < repeatWithin {
			g.peak.Note(min(d, g.last), now)
		}
		g.last, g.lastAt = d, now
	}
}

// At returns the delay that is left at a time, or 0.
func (g *Gauge) At(now time.Time) time.Duration { return g.peak.At(now) }
