package gossip

import (
	"slices"
	"time"
)

// paceMost bounds how many times longer than Tuning.PingInterval a round may take.
const paceMost = 16

// roundMost bounds a round for long intervals.
const roundMost = 4 * time.Second

// pace slows a node's pings and retries down while most answers come late. Otherwise an overloaded
// node, or network, would suspect everybody, and the pings that follow would keep it overloaded.
// Nodes that never answer don't slow it down.
type pace struct {
	delays [7]time.Duration // of the last answers
	next   int
	noted  bool // in this round
}

func (p *pace) note(delay time.Duration) {
	p.delays[p.next], p.noted = delay, true
	p.next = (p.next + 1) % len(p.delays)
}

// endRound forgets old delays if no answer came: all partners may be dead.
func (p *pace) endRound() {
	if !p.noted {
		for i := range p.delays {
			p.delays[i] /= 2
		}
	}
	p.noted = false
}

// round returns how long to wait for answers.
func (p *pace) round(usual time.Duration) time.Duration {
	sorted := p.delays
	slices.Sort(sorted[:])
	return max(usual, min(4*sorted[len(sorted)/2], paceMost*usual, roundMost))
}
