package mesh

import (
	"math/bits"
	"time"
)

const (
	// A way is bad if it has lost badLosses of its last lossWindow pings. That is about 9 % in each direction.
	lossWindow = 64
	badLosses  = 11
	// failingLoss is the percentage from which on the failure of a way is put down to loss.
	failingLoss = 15
	// longestRun is how many pings in a row count as lost. More are an outage.
	longestRun = 2
	// samplePause is the time between the pings that follow a lost one.
	samplePause = 100 * time.Millisecond
	// cleanProof takes the place of proof while a pair is wary. A bad way seldom answers so many pings in a row.
	cleanProof = 24
	// lossDetour is how much longer than twice a bad way's round trip that of its successor may be.
	lossDetour = 100 * time.Millisecond
)

// losses has the fates of a way's last pings.
type losses struct {
	lost  uint64 // a bit for each, the newest lowest
	count int
}

// note adds an answer, and the pings that were lost before it.
func (l *losses) note(run int) {
	run = min(run, longestRun)
	l.lost, l.count = (l.lost<<run|(1<<run-1))<<1, min(l.count+run+1, lossWindow)
}

func (l losses) bad() bool { return bits.OnesCount64(l.lost) >= badLosses }

func (l losses) clean() bool { return l.count >= cleanProof && l.lost&(1<<cleanProof-1) == 0 }

// doubtful reports whether more pings are needed soon to tell a bad way from a good one.
func (l losses) doubtful() bool { return l.lost&0x3f != 0 && !l.bad() }

// percent returns the share of lost pings. One outage counts as none.
func (l losses) percent() int {
	if lost := bits.OnesCount64(l.lost); lost > longestRun {
		return 100 * lost / l.count
	}
	return 0
}

// countLosses takes an answer on the current way. The earlier pings that still wait are lost, and not just late.
func (p *pair) countLosses(answered ping) {
	w, run := p.current, 0
	if answered.way != w || answered.counted || w.link != nil {
		return
	}
	for i := range p.pings {
		if x := &p.pings[i]; x.way == w && x.size == 0 && !x.counted && x.at.Before(answered.at) && x.at.After(p.chosen) {
			x.counted, run = true, run+1
		}
	}
	was := w.losses.bad()
	if w.losses.note(run); w.losses.bad() && !was {
		p.search.again()
	}
	p.wary = w.losses.bad() || p.wary && !(w.addr.IsValid() && w.losses.clean())
}

// proof returns how many pings in a row a way must answer before it replaces the current one.
func (p *pair) proof() int {
	if p.wary {
		return cleanProof
	}
	return proof
}
