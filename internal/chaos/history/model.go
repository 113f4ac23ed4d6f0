package history

import "github.com/anishathalye/porcupine"

// model describes one key. Its state is the object's value, which is empty while the object is missing.
var model = porcupine.Model{
	Init:              func() any { return "" },
	Step:              func(state, op, _ any) (bool, any) { return step(state.(string), op.(Op)) },
	DescribeOperation: func(op, _ any) string { return op.(Op).Node + ": " + op.(Op).String() },
	DescribeState:     func(state any) string { return describe(state.(string)) },
}

// step reports whether an object with this value can answer as o says, and returns its value afterwards.
func step(value string, o Op) (possible bool, after string) {
	switch o.Outcome {
	case Missing:
		return value == "", value
	case Exists:
		return value != "", value
	case Done, Unknown:
		if !accepts(value, o) {
			return o.Outcome == Unknown, value
		}
		if o.Verb == Remove {
			return true, ""
		}
		return true, o.Value
	}
	return true, value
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
	var last int64
	for _, o := range ops {
		last = max(last, int64(o.End))
	}
	var out []porcupine.Operation
	for i, o := range ops {
		p := porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Start), Return: int64(o.End), Metadata: i}
		if o.Outcome == Unknown {
			p.Return = last + 1 // taking effect after all other commands is the same as never
		}
		out = append(out, p)
		// A client repeats these after a lost answer, and nothing tells the second try from a new command.
		// Where there was one try, the checker puts the two next to each other.
		if (o.Verb == Update || o.Verb == Put) && o.Outcome != Missing {
			out = append(out, p)
		}
	}
	return out
}
