package history

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// op returns a command on the key "web" that lasts from one second to another. The value of Swap is "OLD>NEW".
func op(start, end int, verb Verb, value string, outcome Outcome) Op {
	o := Op{Node: "node1", Key: "web", Verb: verb, Value: value, Outcome: outcome,
		Start: time.Duration(start) * time.Second, End: time.Duration(end) * time.Second}
	if verb == Swap {
		o.Expected, o.Value, _ = strings.Cut(value, ">")
	}
	return o
}

var created = op(0, 1, Create, "a", Done)

// TestViolations: the last command of each history is the one that no order explains.
func TestViolations(t *testing.T) {
	for name, ops := range map[string][]Op{
		"lost creation":  {created, op(2, 3, Read, "", Missing)},
		"lost write":     {created, op(2, 3, Update, "b", Done), op(4, 5, Read, "a", Done)},
		"lost label":     {op(0, 1, Put, "a", Done), op(2, 3, Read, "", Missing)},
		"stale read":     {created, op(2, 9, Swap, "a>b", Done), op(3, 4, Read, "b", Done), op(5, 6, Read, "a", Done)},
		"double create":  {op(0, 2, Create, "a", Done), op(3, 4, Create, "b", Done)},
		"double swap":    {created, op(2, 3, Swap, "a>b", Done), op(4, 5, Swap, "a>c", Done)},
		"revived object": {created, op(2, 3, Remove, "", Done), op(4, 5, Read, "a", Done)},
		"revived by a repeated creation": {op(0, 9, Create, "a", Done), op(1, 2, Read, "a", Done),
			op(3, 4, Remove, "", Done), op(10, 11, Read, "a", Done)},
		"one removal takes two objects": {created, op(2, 9, Remove, "", Done), op(3, 4, Create, "b", Done),
			op(10, 11, Read, "", Missing)},
		"refusal with an effect":     {created, op(2, 3, Update, "b", Refused), op(4, 5, Read, "b", Done)},
		"name taken by nothing":      {op(0, 1, Create, "a", Exists)},
		"update of a missing object": {op(0, 1, Update, "a", Done)},
		"update repeated after its answer": {created, op(2, 3, Update, "b", Done), op(4, 5, Update, "c", Done),
			op(6, 7, Read, "b", Done)},
		"update repeated before its answer": {created, op(2, 9, Update, "b", Done), op(3, 4, Read, "b", Done),
			op(5, 6, Update, "c", Done), op(10, 11, Read, "b", Done)},
		"unknown before its start": {created, op(4, 5, Update, "b", Unknown), op(2, 3, Read, "b", Done)},
		"unknown takes effect twice": {op(0, 1, Create, "a", Unknown), op(2, 3, Read, "a", Done),
			op(4, 5, Remove, "", Done), op(6, 7, Read, "a", Done)},
	} {
		t.Run(name, func(t *testing.T) {
			other := Op{Key: "db", Verb: Create, Value: "x", Outcome: Done}
			failures := Check(append([]Op{other}, ops...), time.Minute)
			if len(failures) != 1 || failures[0].Key != "web" || failures[0].Undecided {
				t.Fatalf("got %v, want a violation of web", failures)
			}
			wrong := ops[len(ops)-1]
			want := fmt.Sprintf("\n> %7.3f to %7.3f s  client 0 at node1  %s", wrong.Start.Seconds(), wrong.End.Seconds(), wrong)
			if got := failures[0].String(); !strings.Contains(got, want) {
				t.Errorf("got %s\nwant the line %s", got, want)
			}
			var page strings.Builder
			if err := failures[0].WritePicture(&page); err != nil || !strings.Contains(page.String(), wrong.String()) {
				t.Errorf("the picture lacks %q: %v", wrong, err)
			}
		})
	}
}

func TestLinearizable(t *testing.T) {
	for name, ops := range map[string][]Op{
		"no commands": nil,
		"one at a time": {created, op(2, 3, Create, "b", Exists), op(4, 5, Swap, "a>c", Done),
			op(6, 7, Swap, "a>d", Refused), op(8, 9, Read, "c", Done), op(10, 11, Remove, "", Done),
			op(12, 13, Update, "e", Missing), op(14, 15, Create, "f", Done)},
		"label":            {op(0, 1, Put, "a", Done), op(2, 3, Put, "", Done), op(4, 5, Read, "", Missing)},
		"concurrent":       {created, op(2, 9, Update, "b", Done), op(3, 4, Read, "a", Done), op(5, 6, Read, "b", Done)},
		"unknown, at once": {created, op(2, 3, Swap, "a>b", Unknown), op(4, 5, Read, "b", Done)},
		"unknown, later": {created, op(2, 3, Update, "b", Unknown), op(4, 5, Read, "a", Done),
			op(6, 7, Read, "b", Done)},
		"unknown, never":             {created, op(2, 3, Remove, "", Unknown), op(4, 5, Read, "a", Done)},
		"unknown, refused":           {created, op(2, 3, Create, "b", Unknown), op(4, 5, Read, "a", Done)},
		"unknown read":               {created, op(2, 3, Read, "", Unknown), op(4, 5, Read, "a", Done)},
		"two removals of one object": {created, op(2, 9, Remove, "", Done), op(3, 4, Remove, "", Done)},
	} {
		if failures := Check(ops, time.Minute); len(failures) > 0 {
			t.Errorf("%s: %v", name, failures)
		}
	}
}

// TestUndecided: proving this history wrong means trying every subset of 60 commands.
func TestUndecided(t *testing.T) {
	ops := []Op{created, op(4, 5, Read, "never written", Done)}
	for i := range 60 {
		ops = append(ops, op(2, 3, Update, fmt.Sprint(i), Done))
	}
	failures := Check(ops, 20*time.Millisecond)
	if len(failures) != 1 || !failures[0].Undecided || !strings.Contains(failures[0].String(), "the time ran out") {
		t.Errorf("got %v, want an undecided check", failures)
	}
}

func TestLongHistoryIsCut(t *testing.T) {
	ops := []Op{created}
	for i := 1; i < 200; i++ {
		ops = append(ops, op(4*i, 4*i+1, Update, fmt.Sprint(i), Done), op(4*i+2, 4*i+3, Read, fmt.Sprint(i), Done))
	}
	ops[200].Value = "99"
	failures := Check(ops, time.Minute)
	if len(failures) != 1 {
		t.Fatalf("got %v, want a violation", failures)
	}
	text := failures[0].String()
	if strings.Count(text, "\n") != shown+1 || !strings.Contains(text, "update 100: done\n> 402.000") {
		t.Errorf("want %d commands that end with the update and the stale read:\n%s", shown+1, text)
	}
}
