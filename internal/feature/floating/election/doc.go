// Package election decides which node holds a floating address. It is pure: it has no socket, clock or goroutine, and
// needs neither managers nor gossip's membership.
//
// Each node runs one Election for each address, and the nodes tell each other their Status.
//
//   - The holder sends its Status ten times a second. A standby that misses two of them probes: it asks the link for
//     the address, or asks the holder's machine. A kernel answers that without its agent, so a busy or restarted agent
//     keeps its address. Standbys count unanswered probes instead of time, so their own delays cause no failover.
//   - A switch may answer for the address from its cache. So an answer with a node's MAC address counts only while that
//     node shows in another way that it lives: by a message, by a question of its own on the link, or to a probe of
//     its machine.
//   - A standby with unanswered probes says that it doubts, and all nodes then report quickly. The fittest node takes
//     the address, unless any node still hears the holder.
//   - Only the holder gives a working address away: it names a successor, and lets go after the successor has
//     announced the address.
//   - Each claim has a term, and the higher term wins when two holders meet. A node that hears no other node gets a
//     lower term than one that does, so a node that was cut off loses when it returns.
//   - Only the fittest few nodes speak, so the messages grow with the number of nodes, and not with its square.
package election

import "time"

// Tick is the time between two calls of Step while nothing happens.
const Tick = 50 * time.Millisecond

// Lease is how long a kernel keeps an address that no agent renews. It is a little longer than gossip waits for the
// agent of a machine that answers.
const Lease = 15 * time.Second

const (
	beat    = 100 * time.Millisecond // between a holder's messages, and all nodes' while one doubts
	pulse   = time.Second            // between messages to all nodes
	silence = 200 * time.Millisecond // of the holder, until standbys probe
	lively  = 250 * time.Millisecond // age of a message that tells the present
	vouch   = 300 * time.Millisecond // age of a sign of life that a node vouches for
	gone    = 3 * time.Second        // silence of a node, until it is forgotten
	settle  = 700 * time.Millisecond // a new or stalled agent listens before it takes or announces anything

	patience    = 2 * time.Second                   // for which another node is fitter, until the holder gives way
	preference  = 10 * time.Second                  // the same, for a node that only has a replica
	offerTime   = 1500 * time.Millisecond           // for a successor to claim the address
	skipTime    = 5 * time.Second                   // until a successor that didn't respond is named again
	moveTime    = 5 * time.Second                   // until a holder gives up a move that can't be made
	resignTime  = 10 * time.Second                  // for which a node that must not hold the address looks for a successor
	aloneWait   = 5 * time.Second                   // for gossip to tell whether a node that hears nobody reaches a replica
	failedTime  = time.Minute                       // for which a node whose command failed is the last choice
	retryTime   = 10 * time.Second                  // until a failed command runs again, if the address stays
	checkEvery  = 2 * time.Second                   // between a holder's probes for other machines with its address
	proofTime   = checkEvery + 500*time.Millisecond // for which a node's answers count without another sign of life
	foreignTime = 400 * time.Millisecond            // for which another machine answers, until it is reported
	formerTime  = 5 * time.Minute                   // for which a former holder serves its connections
	refreshTime = 30 * time.Second                  // between announcements on a quiet link
)

// Numbers of unanswered probes, which are a Tick apart.
const (
	doubtMisses   = 2
	linkMisses    = 5  // until the first standby takes an address on a link
	machineMisses = 8  // the same without a link, where the agent has a part in each probe
	rankMisses    = 6  // more for each fitter node
	fitterMisses  = 4  // more if a much fitter node is late
	slowMisses    = 60 // from here on probes are a silence apart
)

// speakers is the number of nodes that send their Status.
const speakers = 8

// announcements returns the time between the nth announcement on a link and the next. One may be lost, and a former
// holder's kernel may answer a client after the first ones.
func announcements(n int) time.Duration {
	if n > 7 {
		return refreshTime
	}
	return Tick << n
}
