package main

import (
	"slices"
	"strings"
	"testing"
)

const example = `package example

func Clamp(n, most int) (out int) {
	if n > most && most != 0 {
		return most
	}
	out = n
	return
}

type point struct{ x, y int }

func origin(x int) point { return point{x: x, y: 1} }

func Steps(n int) (steps int) {
	for i := 0; i != n; i += 2 {
		steps++
	}
	return steps
}

func Join(a, b string) string { return a + b }
`

const exampleTest = `package example

import "testing"

func TestExample(t *testing.T) {
	if Clamp(1, 5) != 1 || Clamp(7, 5) != 5 || Steps(4) != 2 || Join("a", "b") != "ab" {
		t.Fail()
	}
}
`

// report is a part of what Gremlins says of example.
const report = `{"files": [{"file_name": "testdata/example/example.go", "mutations": [
	{"type": "CONDITIONALS_NEGATION", "line": 4, "column": 7}, {"type": "INVERT_ASSIGNMENTS", "line": 16, "column": 24},
	{"type": "ARITHMETIC_BASE", "line": 22, "column": 42}]}]}`

func mutantsOf(t *testing.T, text string) (*source, []*mutant) {
	t.Helper()
	f, err := parse("example/example.go", text)
	if err != nil {
		t.Fatal(err)
	}
	changes, err := readReport([]byte(report))
	if err != nil {
		t.Fatal(err)
	}
	return f, f.mutants(changes[f.path])
}

func names(all []*mutant) (out []string) {
	for _, m := range all {
		out = append(out, m.name)
	}
	return out
}

// TestARunFindsTheSurvivors: the mutant that doesn't compile isn't counted, and the one that loops is caught.
func TestARunFindsTheSurvivors(t *testing.T) {
	t.Chdir(t.TempDir())
	for path, text := range map[string]string{"go.mod": "module example\n\ngo 1.27\n", "example/example.go": example, "example/example_test.go": exampleTest} {
		if err := write(path, text); err != nil {
			t.Fatal(err)
		}
	}
	_, all := mutantsOf(t, example)
	var out strings.Builder
	total, err := trySample(t.TempDir(), all, options{tests: "Test"}, &out)
	want := `survived example/example.go:4 Clamp: drop condition most != 0
survived example/example.go:13 origin: drop field x: x
survived example/example.go:13 origin: drop field y: 1
mutants: example: caught 7 of 10 (70.0 %), 1 of them by the time limit
mutants: caught 7 of 10 (70.0 %), 1 of them by the time limit
`
	if err != nil || out.String() != want || total.passes() {
		t.Errorf("got %v, and\n%swant\n%s", err, &out, want)
	}
	if again := survivorsIn(out.String()); len(again) != 3 || !again["example/example.go origin: drop field y: 1"] {
		t.Errorf("the survivors are read as %v", again)
	}
}

func TestTheGoalIs90Percent(t *testing.T) {
	if !(score{run: 200, caught: 180}).passes() || (score{run: 200, caught: 179}).passes() {
		t.Error("180 of 200 must pass, and 179 fail")
	}
}

func TestASampleDependsOnlyOnItsSeed(t *testing.T) {
	_, all := mutantsOf(t, example)
	first := names(shuffled(all, 1))
	if slices.Reverse(all); !slices.Equal(names(shuffled(all, 1)), first) || slices.Equal(names(shuffled(all, 2)), first) {
		t.Error("one seed gives two orders, or two seeds give one")
	}
}

func TestEquivalentsSurviveMovedLines(t *testing.T) {
	f, all := mutantsOf(t, strings.Replace(example, "\n", "\n\n// A comment.\n", 1))
	const entry = "example/example.go Clamp: drop out = n"
	left, err := withoutEquivalents(slices.Clone(all), []*source{f}, "# A reason.\n"+entry+"\nother/file.go F: drop x\n")
	if err != nil || len(left) != len(all)-1 || slices.Contains(names(left), entry) {
		t.Errorf("%d of %d are left: %v", len(left), len(all), err)
	}
	for list, want := range map[string]string{"# A reason.\n\n" + entry: "no reason", "# A reason.\n" + entry + " #2": "no such mutant"} {
		if _, err := withoutEquivalents(all, []*source{f}, list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", list, err, want)
		}
	}
}
