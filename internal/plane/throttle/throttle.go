// Package throttle keeps tasks from overloading a tunnel that their node needs for gossip, Raft and probes.
//
// The bottleneck may be a process of WireGuard at either end, a relay, or a line. None of these can tell whose encrypted
// packet it drops, so the sender limits its tasks. It goes by the probes of the path, which wait in the same queues and
// need nothing of the other node. A path without overdue probes has no limit, and costs nothing.
//
// The package is pure. Package host sets the limits in the kernel.
package throttle

import (
	"maps"
	"slices"
	"time"
)

// Rates in bytes a second.
const (
	// Unlimited is the rate of a path whose traffic is only counted.
	Unlimited = 1<<32 - 1
	// least is the lowest limit. Traffic below twice that rate is never the cause of an overload.
	least = 32_000
)

const (
	// limitAfter is how many probes in a row are overdue before a path gets a limit. A lossy line seldom loses so many.
	limitAfter = 3
	// hopelessAfter is how many more show that the limit doesn't help, so the path has another fault. The limit then ends.
	hopelessAfter = 20
	// longestRest is how many more pass at most until the next try.
	longestRest = 120
	// keepFor is how long a limit stays after it has last held a packet back.
	keepFor = 3 * time.Second
	// maxLimits bounds the filters that each packet passes.
	maxLimits = 128
)

// Usage is what tasks have sent to one node since its path got a limit.
type Usage struct {
	Bytes   uint64
	Delays  uint64 // how often the limit was reached
	Waiting bool   // it holds packets back now
}

// Reading is the state of a node's tunnels.
type Reading struct {
	At      time.Time
	Offered uint64        // bytes that all tunnels were given
	Usage   map[int]Usage // by the other node's number
}

// Kernel limits what tasks send into the node's tunnels. Its methods may be called from one goroutine at a time.
type Kernel interface {
	Read() (Reading, error)
	// Set replaces all limits, also those of an earlier agent. The rates are in bytes a second, by the other node's number.
	Set(vxlanPort int, rates map[int]uint64) error
}

// path is one that has overdue probes, or a limit.
type path struct {
	overdue int // probes in a row
	next    int // value of overdue at which the path gets a limit

	rate  uint64 // 0: it has no limit
	quick uint64 // up to which the limit doubles with each answer
	held  time.Time

	// The last reading that came with a probe.
	at            time.Time
	offered, sent uint64

	delays uint64 // of the last reading
}

// Controller chooses the limits. The zero value has none.
type Controller struct {
	paths map[int]*path
}

// Step takes a reading, and the outcomes of probes since the last step. By a node's number, they are how many probes in a
// row are overdue now; 0 stands for an answer in time.
func (c *Controller) Step(r Reading, overdue map[int]int) {
	if c.paths == nil {
		c.paths = map[int]*path{}
	}
	for number, count := range overdue {
		if count > 0 && c.paths[number] == nil {
			c.paths[number] = &path{next: limitAfter}
		}
	}
	limits := len(c.Rates())
	for number, p := range c.paths {
		use := r.Usage[number]
		if use.Waiting || use.Delays != p.delays {
			p.held = r.At
		}
		p.delays = use.Delays
		if count, probed := overdue[number]; probed {
			had := p.rate
			p.probed(count, r, use.Bytes, limits < maxLimits)
			if had == 0 && p.rate > 0 {
				limits++
			}
		}
		if p.rate > 0 && r.At.Sub(p.held) > keepFor {
			p.rate = 0
		}
		if p.rate == 0 && (p.overdue == 0 || r.At.Sub(p.at) > time.Minute) {
			delete(c.paths, number)
		}
	}
}

// probed follows the outcome of a probe. The step before a limit only counts the path's traffic, if the tunnels are busy.
func (p *path) probed(overdue int, r Reading, sent uint64, room bool) {
	offered, carried := p.perSecond(p.offered, r.Offered, r.At), p.perSecond(p.sent, sent, r.At)
	if overdue <= p.overdue { // another run has begun
		p.next = limitAfter
	}
	switch {
	case p.rate == 0:
		if due := overdue+1 >= p.next; due && room && offered > 2*least {
			p.rate, p.held = Unlimited, r.At
		}
	case p.rate == Unlimited && overdue > 0 && carried > 2*least:
		p.rate, p.quick, p.held, p.next = max(carried/8, least), carried, r.At, overdue
	case p.rate == Unlimited:
		p.rate, p.next = 0, 4*overdue
	case overdue >= p.next+hopelessAfter:
		p.rate, p.next = 0, overdue+min(3*overdue, longestRest)
	case overdue == 0 && p.rate < p.quick:
		p.rate = min(2*p.rate, p.quick)
	case overdue == 0:
		p.rate = min(p.rate+p.rate/8, Unlimited-1)
	case p.overdue == 0:
		p.rate = max(min(p.rate, carried)/2, least)
		p.quick = p.rate
	default:
		p.rate = max(p.rate/8, least)
	}
	p.overdue, p.at, p.offered, p.sent = overdue, r.At, r.Offered, sent
}

// perSecond returns how fast a counter has grown since the last probe. A counter starts again with a new device.
func (p *path) perSecond(was, is uint64, now time.Time) uint64 {
	if p.at.IsZero() || is < was || !now.After(p.at) {
		return 0
	}
	return min(uint64(float64(is-was)/now.Sub(p.at).Seconds()), Unlimited-1)
}

// Rates returns the limits for Kernel.Set.
func (c *Controller) Rates() map[int]uint64 {
	rates := map[int]uint64{}
	for number, p := range c.paths {
		if p.rate > 0 {
			rates[number] = p.rate
		}
	}
	return rates
}

// Overloaded returns the numbers of the nodes to which tasks send more than the path carries, in ascending order.
func (c *Controller) Overloaded() []int {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.paths)), func(number int) bool {
		p := c.paths[number]
		return p.rate == 0 || p.rate == Unlimited || p.overdue >= hopelessAfter
	})
}
