package leader

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/state"
)

// steppedStore records the steps among its commands, and 0 for each other command.
type steppedStore struct {
	Store
	st    *state.State
	steps []int64
}

func (s *steppedStore) Read(fn func(*state.State)) { fn(s.st) }
func (s *steppedStore) Leads() bool                { return true }

func (s *steppedStore) Propose(_ context.Context, c state.Command) (state.Result, error) {
	by := int64(0)
	if c.StepClock != nil {
		by = c.StepClock.By
	}
	s.steps = append(s.steps, by)
	return state.Result{}, nil
}

func TestClock(t *testing.T) {
	const noon, hour = int64(1e12), int64(3600_000)
	type entry struct{ appended, applied int64 } // since noon, in milliseconds
	for name, c := range map[string]struct {
		followed []entry
		offsets  []int64 // of this manager's clock, at each command
		want     []int64
	}{
		"a steady clock":           {nil, []int64{0, 300, 0}, []int64{0, 0, 0}},
		"back and forward":         {nil, []int64{0, -30_000, -30_000, hour}, []int64{0, -30_000, 0, 0, hour + 30_000, 0}},
		"ahead of the last leader": {[]entry{{0, 0}, {5000, 5000}}, []int64{hour, hour}, []int64{hour, 0, 0}},
		"after a replayed log":     {[]entry{{-2 * hour, 0}, {-hour, 1}, {-hour + 10, 2}}, []int64{0}, []int64{0}},
		"after a late entry":       {[]entry{{0, 0}, {5000, 5000}, {6000, 50_000}}, []int64{0}, []int64{0}},
	} {
		store, times := &steppedStore{st: state.New()}, &LogTime{}
		init := &state.InitCluster{Cluster: state.Cluster{ID: "clusteraaaaa"}, DefaultNetwork: "networkaaaaa", Level: state.Level}
		if r := store.st.Apply(1, state.Command{InitCluster: init}.Stamped(state.Level)); r.Err != nil {
			t.Fatal(r.Err)
		}
		for _, e := range c.followed {
			times.note(state.Command{}, noon+e.appended, time.Duration(e.applied)*time.Millisecond)
		}
		clock, steady := NewClock(store, times, slog.New(slog.DiscardHandler)), time.Minute
		for _, offset := range c.offsets {
			steady += time.Minute
			clock.read = func() (int64, time.Duration) { return noon + steady.Milliseconds() + offset, steady }
			if _, err := clock.Propose(t.Context(), state.Command{}); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(store.steps, c.want) {
			t.Errorf("%s: the steps are %v, want %v", name, store.steps, c.want)
		}
	}
}
