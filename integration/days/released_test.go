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

// printDay is a program for the tree of the release, which prints the day of a seed.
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

// TestReleasedDays plays the fixed days of the last release, as its own generator writes them. It leaves those that are
// still the same to TestDays.
func TestReleasedDays(t *testing.T) {
	needReleases(t)
	accepted, err := released.Accepted()
	if err != nil {
		t.Fatal(err)
	}
	for seed, text := range releasedDays(t) {
		if n := number(t, seed); slices.Contains(fixedSeeds, n) && plan.Generate(n, steps).Scenario("") == text {
			continue
		}
		name := "day-" + seed
		text, err := accepted.Amend(name, text)
		if err != nil {
			t.Fatal(err)
		}
		if text == "" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			day, files := plan.ParseScenario([]byte(text))
			if n, broken, err := (run{start: play.Simulated, known: readKnown(t), logf: t.Logf}).play(t.Context(), day, files); err != nil || n > 0 {
				t.Errorf("step %d breaks promise %s: %v", n, broken, err)
			}
		})
	}
}

// releasedDays returns the scenarios of the release's fixed days, by seed.
func releasedDays(t *testing.T) map[string]string {
	t.Helper()
	const test, program = "integration/days/days_test.go", "integration/internal/days/print"
	tree := t.TempDir()
	if err := released.Unpack(tree, "go.mod", test, "integration/internal/days/plan"); err != nil {
		t.Fatal(err)
	}
	source, _ := os.ReadFile(filepath.Join(tree, test))
	m := regexp.MustCompile(`(?s)steps += (\d+).*fixedSeeds = \[\]uint64\{([\d, ]+)\}`).FindSubmatch(source)
	if m == nil {
		t.Fatalf("the release's %s has no fixed seeds", test)
	}
	if err := os.CopyFS(filepath.Join(tree, program), fstest.MapFS{"main.go": {Data: []byte(printDay)}}); err != nil {
		t.Fatal(err)
	}
	// The test's namespace has no network, and only today's modules are sure to be in Go's cache.
	modules, err := filepath.Abs("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-C", tree, "-modfile", modules, "-buildvcs=false", "-o", "print", "./"+program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the generator of the release: %v\n%s", err, out)
	}
	days := map[string]string{}
	for seed := range strings.SplitSeq(string(m[2]), ", ") {
		text, err := exec.Command(filepath.Join(tree, "print"), seed, string(m[1])).Output()
		if days[seed] = string(text); err != nil || len(text) == 0 {
			t.Fatalf("the release's day of seed %s: %v", seed, err)
		}
	}
	return days
}
