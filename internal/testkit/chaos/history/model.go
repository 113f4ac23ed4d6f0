package history

import (
	"time"

	"github.com/anishathalye/porcupine"
)

// state is what the model knows of one key.
type state struct {
	value string // empty while the object is missing
	// These count the commands with an unknown outcome that can still remove the object, or create it with a value
	// that nobody reads. Such commands are interchangeable, so the checker needn't try each subset of them.
	removals, creations int
}

// unread stands for the values that no command has seen.
const unread = "?"

// model describes one key.
var model = porcupine.Model{
	Init:              func() any { return state{} },
	Step:              func(s, op, _ any) (bool, any) { return step(s.(state), op.(Op)) },
	DescribeOperation: func(op, _ any) string { return op.(Op).Node + ": " + op.(Op).String() },
	DescribeState:     func(s any) string { return describe(s.(state).value) },
}

// step reports whether an object can answer as o says, and returns its state afterwards. A counted command takes
// effect only when an answer needs it.
func step(s state, o Op) (possible bool, after state) {
	if o.Outcome == Unknown {
		if o.Value == "" {
			s.removals++
		} else if o.Verb == Create || o.Verb == Put {
			s.creations++
		}
		return true, s
	}
	if possible, s.value = answer(s.value, o); possible {
		return true, s
	}
	switch {
	case s.value != "" && s.removals > 0:
		s.value, s.removals = "", s.removals-1
	case s.value == "" && s.creations > 0:
		s.value, s.creations = unread, s.creations-1
	}
	possible, s.value = answer(s.value, o)
	return possible, s
}

// answer reports whether an object with this value can give o's known answer, and returns its value afterwards.
func answer(value string, o Op) (possible bool, after string) {
	switch {
	case o.Outcome == Missing:
		return value == "", value
	case o.Outcome == Exists:
		return value != "", value
	case !accepts(value, o):
		return false, value
	}
	return true, o.Value // which is empty for Remove
}

// accepts reports whether an object with this value lets a command succeed. Remove always can: if it is
// repeated after a lost answer, it reports success although another client may have removed the object.
func accepts(value string, o Op) bool {
	switch o.Verb {
	case Read:
		return value == o.Value
	case Create:
		return value == ""
	case Update:
		return value != ""
	case Swap:
		return value == o.Expected
	}
	return true
}

// informative reports whether a command can have changed the object, or says something about it.
func informative(o Op) bool {
	return o.Outcome != Refused && (o.Verb != Read || o.Outcome != Unknown)
}

// operations returns porcupine's form of one key's commands. Metadata is the index in ops.
func operations(ops []Op) []porcupine.Operation {
	seen := lastSeen(ops)
	var out []porcupine.Operation
	for i, o := range ops {
		if o.Outcome == Unknown {
			if end, ok := seen[o.Value]; ok {
				o.Outcome, o.End = Done, max(o.Start, end)
			} else {
				o.End = o.Start // from then on, step counts it
			}
		}
		out = append(out,
			porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Start), Return: int64(o.End), Metadata: i})
	}
	return out
}

// lastSeen returns the values that the object is known to have had, each with the latest time at which a command
// can have seen it.
func lastSeen(ops []Op) map[string]time.Duration {
	seen := map[string]time.Duration{}
	for changed := true; changed; {
		changed = false
		for _, o := range ops {
			value, end := o.Expected, o.End
			switch later, written := seen[o.Value]; {
			case o.Verb == Read && o.Outcome == Done:
				value = o.Value
			case o.Verb == Swap && o.Outcome == Done:
			case o.Verb == Swap && o.Outcome == Unknown && written:
				end = later
			default:
				continue
			}
			if before, ok := seen[value]; !ok || before < end {
				seen[value], changed = end, true
			}
		}
	}
	return seen
}
