// Package life has one node's verdict on another node's life. It is pure: a [Verdict] takes an [Event], and returns the
// next Verdict and what to do about it. Package gossip sends the pings and counts the time.
//
// A verdict has three witnesses: this node's pings, memberlist, and the other machine's kernel. This node's pings count
// for more than memberlist, because anybody with the cluster's key can say that a node is dead.
package life

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

// State is the name of a verdict.
type State uint8

// In a ring memberlist says nothing, so Answering, Unconfirmed and Failing don't occur there.
const (
	Dead        State = iota // silent, and given up by memberlist or by the ring
	Away                     // Orphaned for too long; its machine still answers
	Orphaned                 // its agent is given up, but its machine may answer, and then its tasks still run
	Failing                  // dead for memberlist and silent, but slow or far enough to get more time
	Unconfirmed              // dead for memberlist; it has neither answered a ping nor missed enough of them
	Answering                // dead for memberlist, but it answers pings
	Suspect                  // alive for memberlist, but it has missed pings
	Joined                   // alive for memberlist; it has not answered a ping yet
	Alive                    // alive for memberlist, and it answers pings
	Gone                     // it has left, or the managers have removed it
)

var states = [...]struct {
	name     string
	liveness spec.Liveness
}{
	Dead: {"dead", spec.PeerDead}, Away: {"away", spec.PeerDead}, Orphaned: {"orphaned", spec.PeerSuspect},
	Failing: {"failing", spec.PeerSuspect}, Unconfirmed: {"unconfirmed", spec.PeerSuspect}, Answering: {"answering", spec.PeerAlive},
	Suspect: {"suspect", spec.PeerSuspect}, Joined: {"joined", spec.PeerAlive}, Alive: {"alive", spec.PeerAlive},
	Gone: {"gone", spec.PeerDead},
}

// String returns the state's name.
func (s State) String() string { return states[s].name }

// Liveness returns what the state means for traffic.
func (s State) Liveness() spec.Liveness { return states[s].liveness }

// Overruled reports whether memberlist has declared the node dead, and this node's pings have not confirmed that.
func (s State) Overruled() bool { return s == Answering || s == Unconfirmed || s == Failing }

func (s State) listed() bool { return s == Alive || s == Joined || s == Suspect }

// absence is a set of reasons for which a node is Gone. Each reason ends by an event of its own.
type absence uint8

const (
	left absence = 1 << iota
	forgotten
	removed
)

// Verdict is what this node believes of another. The zero value is Dead.
type Verdict struct {
	state   State // never Gone: a node that returns continues in this state
	absent  absence
	misses  int       // pings in a row without an answer
	looking bool      // a look at the machine is ordered
	unseen  int       // looks in a row without an answer
	since   time.Time // see Since
	until   time.Time // when Orphaned ends
}

// New returns the verdict on a node that has just become known. It is Dead until an event says otherwise.
func New(now time.Time) Verdict { return Verdict{since: now} }

// State returns the name of the verdict.
func (v Verdict) State() State {
	if v.absent != 0 {
		return Gone
	}
	return v.state
}

// Liveness returns what the verdict means for traffic.
func (v Verdict) Liveness() spec.Liveness { return v.State().Liveness() }

// Reachable reports whether the node is alive or suspect.
func (v Verdict) Reachable() bool { return v.Liveness() != spec.PeerDead }

// Listed reports whether memberlist, or the ring, has the node as a living member. That may outlast its being Gone.
func (v Verdict) Listed() bool { return v.state.listed() }

// Silent reports whether the node's agent has stopped answering.
func (v Verdict) Silent() bool { return v.state == Suspect || v.state <= Failing }

// Vanished reports whether the node is suspect, and its machine has missed the last look, too.
func (v Verdict) Vanished() bool { return v.Reachable() && v.Silent() && v.looking && v.unseen > 0 }

// Left reports whether the node itself has said that it leaves.
func (v Verdict) Left() bool { return v.absent&left != 0 }

// Dismissed reports whether the managers have removed the node.
func (v Verdict) Dismissed() bool { return v.absent&(forgotten|removed) != 0 }

// Misses returns how many pings in a row had no answer.
func (v Verdict) Misses() int { return v.misses }

// Since returns when the node last joined, died, left or returned.
func (v Verdict) Since() time.Time { return v.since }

// Looking reports whether the node's machine is to be looked at again.
func (v Verdict) Looking() bool { return v.looking }

// Settled reports whether the node is Away, and its machine has answered the last look.
func (v Verdict) Settled() bool { return v.state == Away && v.unseen == 0 }
