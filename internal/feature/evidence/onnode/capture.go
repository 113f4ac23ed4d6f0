package onnode

import (
	"time"

	"github.com/shoalnet/shoal/internal/feature/evidence"
)

const (
	// A busy node turns the capture off for a back-off, which doubles until the node stays quiet for quietTime.
	minBackoff, maxBackoff = 3 * time.Second, 48 * time.Second
	quietTime              = 10 * time.Second
	// sampleTime is how long the capture runs after the longest back-off. Some failures have no drop and no retransmission.
	sampleTime = 2500 * time.Millisecond
	// A busy node captures for at most maxBudget at a time, and for one part in refillRatio of all time. The low priority
	// leaves most of that budget to the ways that keep failing.
	maxBudget, lowBudget = 40 * time.Second, 8 * time.Second
	refillRatio          = 20
)

var budgets = [...]time.Duration{evidence.NoPriority: 0, evidence.LowPriority: lowBudget, evidence.HighPriority: maxBudget}

// captureState says whether the programs at the devices run.
type captureState uint8

const (
	unstarted  captureState = iota
	backingOff              // off, because the node was busy
	capturing
	sampling // on after the longest back-off, and so for sampleTime even on a busy node
)

// capture decides when the programs at the devices run. They cost time for each packet. A quiet node has few packets, so
// there they always run. A busy node runs them for a trace, and within a budget if connections fail.
type capture struct {
	state    captureState
	since    time.Time // when the state began
	advanced time.Time // the last call of advance
	lastOff  time.Time // when the state was last backingOff
	backoff  time.Duration
	spent    time.Duration // of the budget
}

func (c *capture) on() bool { return c.state == capturing || c.state == sampling }

// advance lets time pass, and returns how long the capture has run since the last call.
func (c *capture) advance(now time.Time, busy bool) time.Duration {
	passed := now.Sub(c.advanced)
	c.advanced = now
	c.spent = max(0, c.spent-passed/refillRatio)
	if c.state == backingOff {
		c.lastOff = now
	}
	if !c.on() {
		return 0
	}
	if busy { // a node that has just become busy may have been quiet for long
		c.spent = min(maxBudget, c.spent+min(passed, 2*judgeEvery))
	}
	stayedQuiet := !busy && now.Sub(c.since) >= quietTime
	if stayedQuiet || passed >= quietTime {
		c.backoff = 0
	}
	return passed
}

// wanted reports whether the capture should run.
func (c *capture) wanted(now time.Time, busy, traced bool, priority evidence.Priority) bool {
	if traced {
		return true
	}
	elapsed := now.Sub(c.since)
	if c.state == sampling && elapsed < sampleTime {
		priority = max(priority, evidence.LowPriority)
	}
	left := budgets[priority] - c.spent
	if c.on() {
		return !busy || left > 0
	}
	return elapsed >= c.backoff || left > sampleTime
}

// turn notes that the capture was turned on or off.
func (c *capture) turn(now time.Time, on bool) {
	switch {
	case !on:
		c.state, c.backoff = backingOff, min(max(minBackoff, 2*c.backoff), maxBackoff)
	case c.backoff == maxBackoff && now.Sub(c.since) >= maxBackoff:
		c.state = sampling
	default:
		c.state = capturing
	}
	c.since = now
}
