package days

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/days/play"
	"github.com/shoalnet/shoal/integration/internal/released"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// spanSteps is the length of a day that spans an upgrade. Each step takes seconds in two labs.
const spanSteps = 8

// spanSeeds are those of the generated days of TestSpanningDays.
var spanSeeds = []uint64{3}

func needReleases(t *testing.T) {
	t.Helper()
	if os.Getenv("SHOAL_TEST_RELEASES") == "" {
		t.Skip("needs the history: runs in make test-behaviour")
	}
}

// TestSpanningDays plays each day on the last release alone, and with an upgrade in its middle. SHOAL_DAYS chooses other seeds.
func TestSpanningDays(t *testing.T) {
	needReleases(t)
	s := span{start: play.OnRelease(versionstest.Shoal(t, "../.."))}
	files, _ := filepath.Glob("testdata/spans/*.txtar")
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s.steps, s.files = plan.ParseScenario(text)
			s.check(t)
		})
	}
	for _, seed := range chosen(t, spanSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			day := plan.Spanning(seed, spanSteps)
			s.steps, s.files = day.Steps, day.Texts()
			s.check(t)
		})
	}
}

// span is a day with an upgrade.
type span struct {
	start play.Start
	steps []plan.Step
	files map[string][]byte
}

// check fails for each difference that isn't accepted. The two clusters can choose different nodes, so a difference
// counts only if it comes three times.
func (s span) check(t *testing.T) {
	accepted, err := released.Accepted()
	if err != nil {
		t.Fatal(err)
	}
	var lasting map[string]string
	for try := 0; try < 3 && (lasting == nil || len(lasting) > 0); try++ {
		found, err := s.compare(t.Context(), t.Logf, func(text string) bool {
			return slices.ContainsFunc(accepted, func(d released.Difference) bool {
				return d.Where == released.Upgrade && regexp.MustCompile(d.Old).MatchString(text)
			})
		})
		if err != nil {
			t.Fatal(err)
		}
		if found != nil {
			maps.DeleteFunc(found, func(step, _ string) bool { return lasting != nil && lasting[step] == "" })
			lasting = found
		}
	}
	if lasting == nil {
		t.Error("the two clusters have always parted before the upgrade: choose another day")
	}
	for _, step := range slices.Sorted(maps.Keys(lasting)) {
		t.Errorf("%s: %s", step, lasting[step])
	}
}

// compare plays the day twice, and returns the differences by their steps. It ends when the clusters have parted for an
// accepted reason. The result is nil if that was before the upgrade.
func (s span) compare(
	ctx context.Context, logf func(string, ...any), accepted func(string) bool,
) (found map[string]string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var aloneErr error
	outcomes := make(chan play.Outcome, len(s.steps))
	wg.Go(func() {
		defer close(outcomes)
		aloneErr = s.alone(ctx, outcomes)
	})
	defer func() {
		cancel()
		if wg.Wait(); !errors.Is(aloneErr, context.Canceled) {
			err = errors.Join(err, aloneErr)
		}
	}()
	p, err := s.player(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	var atUpgrade map[string]string
	for i, step := range s.steps {
		want, ok := <-outcomes
		if !ok {
			return found, nil
		}
		if want.Skipped || want.Error != "" && !want.Changed { // today's version may know it
			logf("skipped: %s: %s", step, want.Error)
			continue
		}
		before := p.Outcome()
		got, err := p.Observe(ctx, step)
		if err != nil {
			return nil, err
		}
		text := difference(want, got, atUpgrade)
		if step.Has(plan.Upgrade) {
			found = map[string]string{}
			if atUpgrade = got.IDs; !slices.Equal(before.Tasks, got.Tasks) {
				text = fmt.Sprintf("it has replaced %q by %q", before.Tasks, got.Tasks)
			}
		}
		logf("%s: %v %s %s", step, got.Services, got.Error, text)
		switch {
		case text == "":
		case atUpgrade == nil || got.Skipped || want.Error != "" || accepted(step.String()+": "+text):
			return found, nil
		default:
			found[fmt.Sprintf("step %2d, %s", i+1, step)] = text
		}
	}
	return found, nil
}

func (s span) player(ctx context.Context) (*play.Player, error) {
	p, err := play.New(ctx, s.start)
	if err != nil {
		return nil, err
	}
	for name, text := range s.files {
		if err := p.WriteFile(name, text); err != nil {
			return nil, errors.Join(err, p.Close())
		}
	}
	return p, nil
}

// alone plays the day without its upgrade.
func (s span) alone(ctx context.Context, outcomes chan<- play.Outcome) (err error) {
	p, err := s.player(ctx)
	if err != nil {
		return errors.Join(err, ctx.Err())
	}
	for _, step := range s.steps {
		o := p.Outcome()
		if !step.Has(plan.Upgrade) {
			if o, err = p.Observe(ctx, step); err != nil {
				return errors.Join(err, ctx.Err(), p.Close())
			}
		}
		outcomes <- o
	}
	return p.Close()
}

// difference says how an outcome differs from that on the release. atUpgrade has the IDs of the release's services.
func difference(want, got play.Outcome, atUpgrade map[string]string) string {
	switch {
	case got.Skipped:
		return "it is skipped"
	case want.Error == "" && got.Error != "":
		return "it fails with " + got.Error
	}
	all := maps.Clone(want.Services)
	maps.Copy(all, got.Services)
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if was, is := want.Services[name], got.Services[name]; was != is {
			if id := got.IDs[name]; atUpgrade != nil && id != "" && id != atUpgrade[name] {
				name += ", created after the upgrade,"
			}
			texts = append(texts, fmt.Sprintf("%s runs %s, and on the release %s", name, is, was))
		}
	}
	return strings.Join(texts, "; ")
}
