package life

import "time"

// Event is something that this node learns of another.
type Event uint8

// The events, by their source.
const (
	Answer Event = iota // the node has answered a ping
	Miss                // a ping has timed out
	Hint                // in a ring: another node, or the managers, found it silent

	Join    // memberlist has a new member, or one that was dead or had left
	Update  // memberlist has new metadata of a member
	Move    // the node has another address, so its last answer says nothing
	Condemn // memberlist has declared it dead

	Seen   // its machine has answered a look
	Unseen // a look has timed out
	Unsure // a look says nothing, because this process was late or the address has changed
	Recall // it has not spoken since this process began, and the disk has its record

	Leave  // its record says that it has left
	Return // a newer record doesn't
	Forget // the agent was told to forget it
	Pardon // it speaks with a higher epoch than when it was forgotten
	Remove // the managers' directory lacks it
	Assign // the directory has it

	EnterRing // the cluster is large, so memberlist's verdict no longer counts
	LeaveRing // the cluster has become small, and a new memberlist has yet to meet the node
)

// Limits are the rules for one node at one moment. They depend on its distance and on its delays.
type Limits struct {
	// These are numbers of missed pings in a row. From Suspect on the node is silent, and from Accuse on memberlist is
	// told so. From Held on memberlist's verdict counts. From Dead on a ring gives the node up.
	Suspect, Accuse, Held, Dead int
	// Looks is how many looks in a row a machine must miss to be gone. With 0 nobody looks.
	Looks int
	// OrphanAge is how long a node stays Orphaned while its machine answers.
	OrphanAge time.Duration

	Ring  bool // the cluster is large, so the pings alone decide
	Down  bool // in a ring: the managers miss the node, too
	Lossy bool // in a ring: hints often get lost
}

// Orders are what the caller of Take has to do.
type Orders struct {
	Hint   bool // tell other nodes to ping the node
	Accuse bool // have memberlist suspect it
	Refute bool // tell it of the accusation, so that it can refute that
	Look   bool // look at its machine, and again for as long as the verdict is Looking
}

// accuseAgain, times the misses for an accusation, is the number of misses between two. Others may have refuted the first.
const accuseAgain = 8

// Take returns the verdict after an event.
func (v Verdict) Take(e Event, now time.Time, l Limits) (Verdict, Orders) {
	var o Orders
	looked := v.looking
	switch e {
	case Answer:
		o.Refute = !l.Ring && v.Listed() && v.misses >= l.Accuse
		v.answer(now, l)
	case Miss:
		o = v.miss(now, l)
	case Hint:
		if v.Listed() { // so the node is suspect if it misses one ping of this node
			v.misses = max(v.misses, 1)
		}
	case Join:
		v.join(now)
	case Update:
		v.list()
	case Move:
		if v.state == Answering {
			v.state = Unconfirmed
		}
	case Condemn:
		v.condemn(now, l)
	case Seen, Unseen, Unsure:
		v.takeLook(e, now, l)
	case Recall:
		if v.state == Dead {
			v.orphan(now, l)
		}
	case Leave:
		v.absent, v.since = v.absent|left, now
		if v.state.Overruled() {
			v.state = Dead
		}
	case Return:
		v.absent, v.since = v.absent&^left, now
	case Forget:
		v.absent |= forgotten
	case Pardon:
		v.absent &^= forgotten
	case Remove:
		v.absent |= removed
	case Assign:
		v.absent &^= removed
	case EnterRing:
		if v.state.Overruled() {
			v.list()
		}
	case LeaveRing:
		if v.state == Suspect {
			v.state = Failing
		} else if v.Listed() {
			v.state = Answering
		}
	}
	o.Look = v.looking && !looked
	return v, o
}

func (v *Verdict) answer(now time.Time, l Limits) {
	v.misses = 0
	switch {
	case v.Listed():
		v.state = Alive
	case l.Ring:
		v.state, v.since = Alive, now
	default: // memberlist follows when the two have joined again
		v.state = Answering
	}
}

func (v *Verdict) miss(now time.Time, l Limits) Orders {
	if v.state == Dead || v.state == Away {
		return Orders{}
	}
	v.misses++
	silent := v.misses >= l.Suspect
	if silent && v.Listed() {
		v.state = Suspect
	} else if silent && v.state.Overruled() {
		v.state = Failing
	}
	if l.Ring {
		return Orders{Hint: v.missInRing(now, l)}
	}
	if silent {
		v.look(l) // in time for memberlist's verdict
	}
	if silent && v.state == Failing && v.misses >= l.Held {
		v.orphan(now, l)
	}
	accuse := v.Listed() && v.misses >= l.Accuse && (v.misses-l.Accuse)%max(accuseAgain*l.Accuse, 1) == 0
	return Orders{Hint: v.misses == l.Suspect, Accuse: accuse}
}

// missInRing ends miss in a large cluster, and reports whether to send a hint.
func (v *Verdict) missInRing(now time.Time, l Limits) bool {
	if v.misses >= l.Dead-l.Looks-1 { // in time to know whether only its agent is away
		v.look(l)
	}
	if v.Listed() && (v.misses >= l.Dead || v.misses > l.Suspect && l.Down) {
		v.orphan(now, l)
	}
	// Hints get lost, too. In the mesh that is common, and the next one is seconds away.
	again := l.Lossy && v.misses > l.Suspect && v.misses <= l.Suspect+2
	return again || v.misses == l.Suspect || v.misses == l.Accuse || v.misses == l.Dead-1
}

// join also ends a leave, because only the node itself can join.
func (v *Verdict) join(now time.Time) {
	v.absent, v.misses, v.since = v.absent&^left, 0, now
	if v.state == Answering { // it has refuted an accusation, so its last answer still counts
		v.state = Alive
	} else {
		v.state = Joined
	}
}

// list makes the node a living member, and keeps what the pings have found.
func (v *Verdict) list() {
	switch {
	case v.Listed():
	case v.state == Answering:
		v.state = Alive
	case v.Silent() && v.misses > 0:
		v.state = Suspect
	default:
		v.state = Joined
	}
}

func (v *Verdict) condemn(now time.Time, l Limits) {
	if !v.Listed() {
		return
	}
	v.since = now
	switch {
	case v.absent != 0:
		v.state = Dead
	case v.state == Alive:
		v.state = Answering
	case v.state == Joined:
		v.state = Unconfirmed
	case v.misses < l.Held:
		v.state = Failing
	default:
		v.orphan(now, l)
	}
}

// orphan gives the node's agent up. The node is dead at once only if its machine is known to be gone, or nobody looks.
func (v *Verdict) orphan(now time.Time, l Limits) {
	v.look(l)
	v.state, v.since, v.until = Dead, now, now.Add(l.OrphanAge)
	if v.unseen < l.Looks {
		v.state = Orphaned
	}
}

func (v *Verdict) look(l Limits) {
	if l.Looks > 0 && !v.looking {
		v.looking, v.unseen = true, 0
	}
}

func (v *Verdict) takeLook(e Event, now time.Time, l Limits) {
	if e == Seen {
		v.unseen = 0
	} else if e == Unseen {
		v.unseen++
	}
	gone := v.unseen >= l.Looks || v.absent&(left|forgotten) != 0
	if gone && (v.state == Orphaned || v.state == Away) {
		v.state = Dead
	} else if v.state == Orphaned && now.After(v.until) {
		v.state = Away
	}
	v.looking = v.looking && v.Silent() && v.state != Dead
}
