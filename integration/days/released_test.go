package days

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/days/play"
	"github.com/shoalnet/shoal/integration/internal/released"
)

// printDay is a program for the tree of a release, which prints the day of a seed.
const printDay = `package main

import (
	"fmt"
	"os"
	"strconv"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
)

func main() {
	seed, _ := strconv.ParseUint(os.Args[1], 10, 64)
	steps, _ := strconv.Atoi(os.Args[2])
	fmt.Print(plan.Generate(seed, steps).Scenario(""))
}
`

// TestReleasedDays plays the fixed days of each release, as its own generator writes them. It leaves those that are
// still the same to TestDays.
func TestReleasedDays(t *testing.T) {
	needReleases(t)
	for _, release := range released.WithScenarios {
		for seed, text := range fixedDaysOf(t, release) {
			if n := number(t, seed); slices.Contains(fixedSeeds, n) && plan.Generate(n, steps).Scenario("") == text {
				continue
			}
			t.Run(release+"/"+seed, func(t *testing.T) {
				t.Parallel()
				day, files := plan.ParseScenario([]byte(text))
				if n, broken, err := (run{start: play.Simulated, known: readKnown(t), logf: t.Logf}).play(t.Context(), day, files); err != nil || n > 0 {
					t.Errorf("step %d breaks promise %s: %v", n, broken, err)
				}
			})
		}
	}
}

// fixedDaysOf returns the scenarios of a release's fixed days, by seed.
func fixedDaysOf(t *testing.T, release string) map[string]string {
	t.Helper()
	const test, program = "integration/days/days_test.go", "integration/internal/days/print"
	tree := t.TempDir()
	if err := released.Unpack(release, tree, "go.mod", "go.sum", test, "integration/internal/days/plan"); err != nil {
		t.Fatal(err)
	}
	source, _ := os.ReadFile(filepath.Join(tree, test))
	m := regexp.MustCompile(`(?s)steps += (\d+).*fixedSeeds = \[\]uint64\{([\d, ]+)\}`).FindSubmatch(source)
	if m == nil {
		t.Fatalf("%s of %s has no fixed seeds", test, release)
	}
	if err := os.CopyFS(filepath.Join(tree, program), fstest.MapFS{"main.go": {Data: []byte(printDay)}}); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-C", tree, "-buildvcs=false", "-o", "print", "./"+program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the generator of %s: %v\n%s", release, err, out)
	}
	days := map[string]string{}
	for seed := range strings.SplitSeq(string(m[2]), ", ") {
		text, err := exec.Command(filepath.Join(tree, "print"), seed, string(m[1])).Output()
		if days[seed] = string(text); err != nil || len(text) == 0 {
			t.Fatalf("the day of seed %s of %s: %v", seed, release, err)
		}
	}
	return days
}
