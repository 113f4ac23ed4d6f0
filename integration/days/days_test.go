// Package days plays generated days of users against a cluster, and checks Shoal's promises: see docs/design/days.md.
package days

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/days/play"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"github.com/shoalnet/shoal/internal/testkit/records"
)

const (
	steps  = 16 // of a day
	atOnce = 8  // simulated days
)

// fixedSeeds are the days of TestDays. They are chosen for their many different steps.
var fixedSeeds = []uint64{148, 9325, 9424, 10134, 12221, 16414, 30973, 39245}

// fixedDataSeeds are its days of data. Together they have each kind of mount.
var fixedDataSeeds = []uint64{1_000_001_005, 1_000_001_044, 1_000_001_055, 1_000_001_091, 1_000_001_097, 2_000_000_001}

func TestMain(m *testing.M) { os.Exit(world.Main(m.Run, atOnce)) }

// TestDays plays the fixed seeds, or those of SHOAL_DAYS, like "7,12" or "100000-100199".
func TestDays(t *testing.T) {
	for _, seed := range chosen(t, slices.Concat(fixedSeeds, fixedDataSeeds)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			try(t, play.Simulated, seed, atOnce)
		})
	}
}

func TestNewDays(t *testing.T) { search(t, play.Simulated, atOnce, 0) }

// Only simulated nodes have directories of their own, and a file server.
func TestNewDaysOfData(t *testing.T) { search(t, play.Simulated, atOnce, plan.FirstData) }

func TestNewDaysOfStandbys(t *testing.T) { search(t, play.Simulated, atOnce, plan.FirstStandby) }

func TestDaysInLab(t *testing.T) { search(t, play.InLab, 1, 0) }

func long(t *testing.T) {
	t.Helper()
	needtest.Minutes(t, "test-days")
}

func number(t *testing.T, text string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func minutes(t *testing.T, variable, otherwise string) time.Duration {
	return time.Duration(number(t, cmp.Or(os.Getenv(variable), otherwise))) * time.Minute
}

func chosen(t *testing.T, otherwise []uint64) (seeds []uint64) {
	if os.Getenv("SHOAL_DAYS") == "" {
		return otherwise
	}
	for text := range strings.SplitSeq(os.Getenv("SHOAL_DAYS"), ",") {
		first, last, _ := strings.Cut(text, "-")
		for seed := number(t, first); seed <= number(t, cmp.Or(last, first)); seed++ {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}

// search plays the days from first + SHOAL_SEED on, for SHOAL_DAYS_MINUTES.
func search(t *testing.T, start play.Start, width int, first uint64) {
	long(t)
	var next atomic.Uint64
	next.Store(first + number(t, cmp.Or(os.Getenv("SHOAL_SEED"), fmt.Sprint(plan.FirstRough)))%plan.FirstData)
	end := time.Now().Add(minutes(t, "SHOAL_DAYS_MINUTES", "2"))
	var wg sync.WaitGroup
	for range width {
		wg.Go(func() {
			for more := true; more; {
				seed := next.Add(1) - 1
				more = t.Run(fmt.Sprint(seed), func(t *testing.T) { try(t, start, seed, width) }) && time.Now().Before(end)
			}
		})
	}
	wg.Wait()
}

// shrunk lets only the first failure be shrunk. One fault often fails many days.
var shrunk atomic.Bool

// try plays a seed's day. It prints a failure as a scenario, after it has shrunk it for SHOAL_SHRINK_MINUTES.
func try(t *testing.T, start play.Start, seed uint64, width int) {
	known := readKnown(t)
	day := plan.Generate(seed, steps)
	r := run{start: start, known: known, logf: t.Logf}
	whole := r
	whole.atEnd = func(p *play.Player) { // else a day in which nothing runs would pass
		for _, mount := range day.Mounts() {
			if p.Records()[records.Mount(mount)] == 0 {
				t.Errorf("no program has written to its mount of the kind %s", mount)
			}
		}
	}
	n, broken, err := whole.play(t.Context(), day.Steps, day.Texts())
	if err != nil {
		t.Fatal(err)
	}
	if n == 0 {
		return
	}
	t.Errorf("step %d breaks promise %s", n, broken)
	if day.Steps = day.Steps[:n]; !shrunk.Swap(true) {
		ctx, cancel := context.WithTimeout(t.Context(), minutes(t, "SHOAL_SHRINK_MINUTES", "1"))
		defer cancel()
		r.logf = func(string, ...any) {}
		r.sought = func(v play.Violation) bool { return v.Kind == broken.Kind && known.name(v) == "" }
		day = plan.Shrink(ctx, day, width, func(d plan.Day) int {
			if n, v, err := r.play(ctx, d.Steps, d.Texts()); err == nil && r.sought(v) {
				return n
			}
			return 0
		})
	}
	t.Logf("to repeat it, save this in integration/scenarios/testdata:\n%s", day.Scenario(fmt.Sprintf("From seed %d: %s", seed, broken)))
}

// run says how to play a day.
type run struct {
	start  play.Start
	known  knownFailures
	sought func(play.Violation) bool // ends the day without the long wait; may be nil
	logf   func(string, ...any)
	atEnd  func(*play.Player) // of a day without a violation; may be nil
}

// play returns the first violation that is new or sought, with the number of its step; 0 if there is none.
func (r run) play(ctx context.Context, steps []plan.Step, files map[string][]byte) (n int, v play.Violation, err error) {
	p, err := play.New(ctx, r.start)
	if err != nil {
		return 0, v, err
	}
	defer func() { err = cmp.Or(err, p.Close()) }()
	sought := func(v play.Violation) bool { return r.sought != nil && r.sought(v) }
	p.Logf, p.Expected = r.logf, func(v play.Violation) bool { return sought(v) || r.known.name(v) != "" }
	for name, text := range files {
		if err := p.WriteFile(name, text); err != nil {
			return 0, v, err
		}
	}
	for i, step := range steps {
		found, err := p.Play(ctx, step)
		if err != nil {
			return 0, v, err
		}
		for _, v := range found {
			r.logf("      step %d, %s: %s", i+1, cmp.Or(r.known.name(v), "NEW"), v)
		}
		if at := slices.IndexFunc(found, func(v play.Violation) bool { return sought(v) || !p.Expected(v) }); at >= 0 {
			return i + 1, found[at], nil
		}
	}
	if r.atEnd != nil {
		r.atEnd(p)
	}
	return 0, v, nil
}
