package days

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/days/play"
)

// knownFailures has the words of each line of known.txt: a name, a kind of violation, and facts.
type knownFailures [][]string

// lines returns the lines of a file that are neither empty nor comments.
func lines(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(l string) bool { return strings.TrimSpace(l) == "" || l[0] == '#' })
}

func readKnown(t *testing.T) (known knownFailures) {
	t.Helper()
	for _, line := range lines(t, "testdata/known.txt") {
		words := strings.Fields(line)
		if len(words) < 3 {
			t.Fatalf("known.txt: %q needs a name, a kind and at least one fact", line)
		}
		known = append(known, words)
	}
	return known
}

// name returns the name of the known failure that a violation is, or "".
func (k knownFailures) name(v play.Violation) string {
	for _, words := range k {
		if words[1] == v.Kind && !slices.ContainsFunc(words[2:], func(fact string) bool { return !slices.Contains(v.Facts, fact) }) {
			return words[0]
		}
	}
	return ""
}

// TestKnownFailures plays the scenario of each known failure, and fails if that keeps its promise now. A failure can
// depend on where replicas land, so it gets several tries. With SHOAL_DAYS_LAB=1 it uses a lab.
func TestKnownFailures(t *testing.T) {
	long(t)
	known := readKnown(t)
	for _, words := range slices.CompactFunc(slices.Clone(known), func(a, b []string) bool { return a[0] == b[0] }) {
		t.Run(words[0], func(t *testing.T) {
			r := run{start: play.InLab, known: known, sought: func(v play.Violation) bool { return known.name(v) == words[0] }, logf: t.Logf}
			if os.Getenv("SHOAL_DAYS_LAB") == "" {
				r.start = play.Simulated
				t.Parallel()
			}
			text, err := os.ReadFile("testdata/known/" + words[0] + ".txtar")
			if err != nil {
				t.Fatal(err)
			}
			steps, files := plan.ParseScenario(text)
			if os.Getenv("SHOAL_DAYS_LAB") != "" && (plan.Day{Steps: steps}).OfData() {
				r.start = play.Simulated // a lab's nodes share their directories
			}
			for range 20 {
				n, v, err := r.play(t.Context(), steps, files)
				if err != nil || n > 0 && !r.sought(v) {
					t.Fatalf("it fails in another way: %v %v", v, err)
				}
				if n > 0 {
					return
				}
			}
			t.Error("it no longer fails: remove it from known.txt, and move its file to integration/scenarios/testdata")
		})
	}
}
