package plan

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestASeedIsOneScenario(t *testing.T) {
	seen := map[string]bool{}
	for i := range uint64(600) {
		seed := FirstRough - 200 + i
		if i >= 400 {
			seed = FirstData + i
		}
		day := Generate(seed, 20)
		text := day.Scenario("two\nstep lines")
		if again := Generate(seed, 20).Scenario("two\nstep lines"); again != text || seen[text] {
			t.Fatalf("seed %d has two days, or another seed's:\n%s\n%s", seed, text, again)
		}
		seen[text] = true
		if steps, files := ParseScenario([]byte(text)); !reflect.DeepEqual(steps, day.Steps) || !reflect.DeepEqual(files, day.Texts()) {
			t.Fatalf("seed %d is read back as %v", seed, steps)
		}
		if strings.Contains(text, "%!") {
			t.Fatalf("seed %d has a wrong format:\n%s", seed, text)
		}
	}
}

func TestShrink(t *testing.T) {
	day := Generate(1, 30)
	day.Files["x.yml"] = Stack{Team: "shop", Services: map[string]Service{"db": {Role: Writer}, "web": {Role: Stateless}}}
	day.Steps = slices.Insert(day.Steps, 11, ParseStep("as=shop shoal stack deploy -c x.yml shop"))
	day.Steps = append(day.Steps, ParseStep("crash culprit"))
	fails := func(d Day) int {
		if !strings.Contains(string(d.Texts()["x.yml"]), "db:") {
			return 0
		}
		return 1 + slices.IndexFunc(d.Steps, func(s Step) bool { return s.Has("culprit") })
	}
	small := Shrink(t.Context(), day, 3, fails)
	if got := fmt.Sprint(small.Steps, small.Files["x.yml"].names()); got != "[shoal stack deploy -c x.yml shop crash culprit] [db]" {
		t.Errorf("shrunk to %s", got)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if got := Shrink(ended, day, 3, fails); !reflect.DeepEqual(got, day) {
		t.Errorf("without time, the day became %v", got.Steps)
	}
}

func TestShrinkKeepsADayOfData(t *testing.T) {
	day := Generate(FirstData, 20)
	small := Shrink(t.Context(), day, 3, func(d Day) int { return len(d.Steps) })
	if len(small.Steps) != 2 || !small.OfData() {
		t.Errorf("shrunk to %v", small.Steps)
	}
}
