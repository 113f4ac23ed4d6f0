package liveness

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

// This file says how long the nodes and the leader of a large cluster may be silent.

const (
	// reconnectTime, times the number of nodes, is how much longer a new leader waits for nodes whose
	// machines respond. All of them connect to it at once.
	reconnectTime = 60 * time.Millisecond
	// declareEvery is the least time between changes of nodes' status. The nodes of a lost rack fall
	// silent one by one, and each change goes to all their partners.
	declareEvery = 2 * time.Second
	// The leader holds back while more than one in holdShare nodes, and more than holdAbove, are late.
	holdShare, holdAbove = 10, 3
	holdMost             = 5 * time.Minute // of a node's silence
)

// restraint keeps the leader from declaring many nodes down whose machines respond. So many are late
// because something is overloaded. Their tasks still run, and replacing them would overload the rest.
type restraint struct {
	began time.Time // of the term
	until time.Time // of the hold
}

// limit returns the silence after which a node is down although its machine responds.
func (r *restraint) limit(nodes []spec.Node, late func(id string) bool, now time.Time, usual time.Duration) time.Duration {
	up, n := 0, 0
	for i := range nodes {
		if nodes[i].Status == spec.NodeDown {
			continue
		}
		if up++; late(nodes[i].ID) {
			n++
		}
	}
	if n > max(up/holdShare, holdAbove) {
		r.until = now.Add(usual) // for the last ones to catch up
	}
	if r.holds(now) {
		return max(holdMost, usual)
	}
	if grace := usual + time.Duration(len(nodes))*reconnectTime; now.Sub(r.began) < grace {
		return grace
	}
	return usual
}

func (r *restraint) holds(now time.Time) bool { return now.Before(r.until) }
