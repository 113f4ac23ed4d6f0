package history

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// simulate returns a linearizable history of n commands with these verbs, of which one in lost has no answer.
func simulate(rng *rand.Rand, n, lost int, verbs []Verb) []Op {
	var ops, late []Op
	value, lastRead := "", "never"
	for i := range n {
		if len(late) > 0 && rng.IntN(4) == 0 {
			_, value = answer(value, late[0])
			late = late[1:]
		}
		o := op(3*i-rng.IntN(8), 3*i+rng.IntN(8), verbs[rng.IntN(len(verbs))], fmt.Sprint(i), Done)
		switch {
		case o.Verb == Read:
			o.Value = value
		case o.Verb == Swap:
			o.Value, o.Expected = fmt.Sprint(i), lastRead
		case o.Verb == Remove, o.Verb == Put && rng.IntN(3) == 0:
			o.Value = ""
		}
		switch {
		case o.Verb != Read && rng.IntN(lost) == 0:
			if rng.IntN(2) == 0 {
				late = append(late, o)
			}
			o.Outcome = Unknown
		case value == "" && o.Verb != Create && o.Verb != Put:
			o.Outcome = Missing
		case value != "" && o.Verb == Create:
			o.Outcome = Exists
		case !accepts(value, o):
			o.Outcome = Refused
		default:
			if value = o.Value; o.Verb == Read {
				lastRead = value
			}
		}
		ops = append(ops, o)
	}
	return ops
}

var verbSets = [][]Verb{{Read, Read, Create, Update, Swap, Remove}, {Read, Put}}

// TestManyUnknownOutcomes: a long outage leaves dozens of commands without an answer.
func TestManyUnknownOutcomes(t *testing.T) {
	for seed := range uint64(6) {
		ops := simulate(rand.New(rand.NewPCG(seed, 0)), 500, 3, verbSets[seed%2])
		if failures := Check(ops, time.Minute); len(failures) > 0 {
			t.Fatalf("seed %d: %v", seed, failures)
		}
	}
}

// plainlyLinearizable lets porcupine try each command with an unknown outcome at every later place.
func plainlyLinearizable(ops []Op) bool {
	var all []porcupine.Operation
	for _, o := range ops {
		p := porcupine.Operation{Input: o, Call: int64(o.Start), Return: int64(o.End)}
		if o.Outcome == Unknown {
			p.Return = math.MaxInt64
		}
		if informative(o) {
			all = append(all, p)
		}
	}
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return "" },
		Step: func(value, o, _ any) (bool, any) {
			possible, after := answer(value.(string), o.(Op))
			return possible || o.(Op).Outcome == Unknown, after
		},
	}, all)
}

// TestCountingChangesNoVerdict compares Check with the plain search, on short histories with one changed answer.
func TestCountingChangesNoVerdict(t *testing.T) {
	refused := 0
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		ops := simulate(rng, 12, 3, verbSets[seed%2])
		switch o := &ops[rng.IntN(len(ops))]; {
		case o.Verb == Read && rng.IntN(2) == 0:
			o.Value, o.Outcome = fmt.Sprint(rng.IntN(len(ops))), Done
		case o.Verb == Read:
			o.Outcome = Missing
		case o.Outcome == Done:
			o.Outcome = Refused
		default:
			o.Outcome = Done
		}
		want := plainlyLinearizable(ops)
		if failures := Check(ops, time.Minute); want != (len(failures) == 0) {
			t.Fatalf("seed %d: the plain search says %t, and Check %v, of %v", seed, want, failures, ops)
		}
		if !want {
			refused++
		}
	}
	if refused < 200 || refused > 1800 {
		t.Errorf("%d of 2000 histories are refused: the test needs both verdicts", refused)
	}
}
