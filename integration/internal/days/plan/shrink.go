package plan

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// Shrink returns a simpler day that still fails: the simplest that it has found when ctx ends. It tries up to width
// days at once. fails returns the number of steps up to the failure, or 0 for a day that doesn't fail in the same way.
func Shrink(ctx context.Context, d Day, width int, fails func(Day) int) Day {
	for progress := true; progress; {
		progress = false
		for batch := range slices.Chunk(d.simpler(), width) {
			if ctx.Err() != nil {
				return d
			}
			steps := make([]int, len(batch))
			var wg sync.WaitGroup
			for i, candidate := range batch {
				wg.Go(func() { steps[i] = fails(candidate) })
			}
			wg.Wait()
			if i := slices.IndexFunc(steps, func(n int) bool { return n > 0 }); i >= 0 {
				d, progress = Day{batch[i].Steps[:steps[i]], batch[i].Files}, true
				break
			}
		}
	}
	return d
}

// simpler returns the day without some steps, without a service, with plain stack files, or with root for a user. Large cuts come first.
func (d Day) simpler() []Day {
	var days []Day
	last := len(d.Steps) - 1 // it has failed, so it stays
	for size := max(last-1, 1); size > 0; size /= 2 {
		for end := last; end >= size; end -= size {
			days = append(days, Day{slices.Concat(d.Steps[:end-size], d.Steps[end:]), d.Files})
		}
	}
	for _, kind := range d.kinds() {
		files := map[string]Stack{}
		for name, s := range d.Files {
			less := s.clone()
			maps.DeleteFunc(less.Services, func(_ string, v Service) bool { return v.kind() == kind })
			if len(less.Services) > 0 {
				s = less
			}
			files[name] = s
		}
		if less := (Day{d.Steps, files}); less.Scenario("") != d.Scenario("") {
			days = append(days, less)
		}
	}
	plain := Day{d.Steps, map[string]Stack{}}
	for name, s := range d.Files {
		plain.Files[name] = Stack{Team: s.Team, Services: s.Services, Data: s.Data, Compose: s.Compose, Mistyped: s.Mistyped}
	}
	if plain.Scenario("") != d.Scenario("") {
		days = append(days, plain)
	}
	for i, s := range d.Steps {
		if s.User != "" || s.LoseAnswer {
			days = append(days, Day{slices.Replace(slices.Clone(d.Steps), i, i+1, Step{Background: s.Background, Words: s.Words}), d.Files})
		}
	}
	return slices.DeleteFunc(days, func(less Day) bool { return less.OfData() != d.OfData() })
}

// kinds returns the kinds of the day's services.
func (d Day) kinds() []string {
	all := map[string]bool{}
	for _, s := range d.Files {
		for _, v := range s.Services {
			all[v.kind()] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// kind is what a service keeps under a new name.
func (v Service) kind() string { return string(v.Role) + " " + v.Mount }
