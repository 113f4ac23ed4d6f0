// Package history checks that concurrent commands were linearizable: that each took effect at one moment
// between its start and its answer. A history consists of commands on keys. Each key is an object that is
// missing or has a value, and no two commands write the same value.
package history

import (
	"cmp"
	"fmt"
	"time"
)

// Verb says what a command does.
type Verb string

// The verbs of commands.
const (
	Read   Verb = "read"   // returns the object's value
	Create Verb = "create" // makes the object, if it is missing
	Update Verb = "update" // sets the value, if the object exists
	Swap   Verb = "swap"   // sets the value, if the object has the expected one
	Put    Verb = "put"    // sets the value in any case; an empty value removes the object
	Remove Verb = "remove" // removes the object
)

// Outcome says how a command was answered.
type Outcome string

// The outcomes of commands.
const (
	Done    Outcome = "done"
	Missing Outcome = "not found"      // refused, because the object is missing
	Exists  Outcome = "already exists" // refused, because the object exists
	Refused Outcome = "refused"        // for another reason; the command has no effect
	Unknown Outcome = "unknown"        // the command takes effect at any time after its start, or never
)

// Op is one command with its answer.
type Op struct {
	Client     int    // from 0; a client gives one command at a time
	Node       string // that the client talks to
	Key        string
	Verb       Verb
	Value      string // that was written, or that Read returned
	Expected   string // of Swap
	Outcome    Outcome
	Start, End time.Duration // on one clock for all clients
}

// String returns the command and its answer, without the key and the times.
func (o Op) String() string {
	switch {
	case o.Verb == Read && o.Outcome == Done:
		return "read: " + o.Value
	case o.Verb == Read, o.Verb == Remove:
		return fmt.Sprintf("%s: %s", o.Verb, o.Outcome)
	case o.Verb == Swap:
		return fmt.Sprintf("swap %s for %s: %s", o.Expected, o.Value, o.Outcome)
	}
	return fmt.Sprintf("%s %s: %s", o.Verb, describe(o.Value), o.Outcome)
}

func describe(value string) string { return cmp.Or(value, "nothing") }
