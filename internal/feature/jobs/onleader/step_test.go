package onleader

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/jobs"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func instant(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02T15:04", text)
	if err != nil {
		at, err = time.Parse("2006-01-02T15:04", "2027-01-"+text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// TestSteps has a nightly job that was created on 1 January at noon. Each look is what a leader's clock shows, with a
// + while a run goes on, and a ! if it has just become the leader.
func TestSteps(t *testing.T) {
	for _, c := range []struct{ name, overlap, missed, looks, want string }{
		{"each night", "", "", "01T12:00 02T02:59 02T03:00 02T03:00+ 02T03:01 03T03:00", "run-02 run-03"},
		{"a new leader's clock is behind", "", "", "02T03:00 02T02:58 02T03:00 03T03:00", "run-02 run-03"},
		{"one missed run is made up", "", "", "05T10:00 05T10:01 06T03:00", "run-05 run-06"},
		{"it waits for the other services after a boot", "", "", "02T03:00! 05T10:00! 06T03:00", "run-02 run-06"},
		{"a long outage", "", "", "2037-01-09T10:00 2037-01-09T10:01", "run-09"},
		{"missed runs are skipped", "", spec.ScheduleSkip, "02T03:01 05T10:00 06T03:00", "run-02 skip-05 run-06"},
		{"one run follows a long one", "", "", "02T03:00 03T03:00+ 04T03:00+ 04T05:00 04T05:01", "run-02 run-04"},
		{"an overlap is skipped", spec.ScheduleSkip, "", "02T03:00 03T03:00+ 03T05:00 04T03:00", "run-02 skip-03 run-04"},
		{"an overlap replaces", spec.ScheduleReplace, "", "02T03:00 03T03:00+ 03T03:01+", "run-02 run-03"},
		{"the clock was years ahead", "", "", "02T03:00 2035-01-20T12:00 02T12:00 02T12:01 03T03:00", "run-02 run-20 run-03"},
		{"the clock was days behind", "", "", "04T03:00 05T03:00 03T12:00 04T03:00 05T12:00 06T03:00", "run-04 run-05 run-06"},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := state.ScheduledJob{}
			j.Spec = spec.ServiceSpec{Replicas: 1, Schedule: "0 3 * * *", ScheduleOverlap: c.overlap, ScheduleMissed: c.missed}
			j.Runs = &spec.Runs{Passed: instant(t, "01T12:00").UnixMilli()}
			times, err := jobs.Parse(j.Spec.Schedule, "")
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for look := range strings.FieldsSeq(c.looks) {
				look, j.Busy = strings.CutSuffix(look, "+")
				look, elected := strings.CutSuffix(look, "!")
				s, due := step(&j, times, instant(t, look), map[bool]time.Duration{false: time.Hour}[elected])
				day := time.UnixMilli(s.Passed).UTC().Format("02")
				switch {
				case !due:
					continue
				case s.Start:
					got, j.Runs.Last = append(got, "run-"+day), slices.Insert(j.Runs.Last, 0, spec.Run{For: s.Passed})
				case s.Skip:
					got = append(got, "skip-"+day)
				}
				j.Runs.Passed = s.Passed
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("%v, want %s", got, c.want)
			}
		})
	}
}

// TestAClockThatWasAhead has a leader's clock show two hours too many for a moment. runs is how many runs the next
// ten minutes have.
func TestAClockThatWasAhead(t *testing.T) {
	for schedule, runs := range map[string]int{"@every 1m": 10, "*/5 * * * *": 2, "5 12,13 * * *": 1, "5 12 * * *": 0} {
		times, err := jobs.Parse(schedule, "")
		if err != nil {
			t.Fatal(err)
		}
		noon := instant(t, "01T12:00")
		j := state.ScheduledJob{}
		j.Spec, j.Runs = spec.ServiceSpec{Replicas: 1, Schedule: schedule}, &spec.Runs{Passed: noon.UnixMilli()}
		look := func(now time.Time) {
			s, _ := step(&j, times, now, time.Hour)
			j.Runs.Passed = s.Passed
			if s.Start {
				j.Runs.Last = slices.Insert(j.Runs.Last, 0, spec.Run{For: s.Passed, Started: s.Now})
			}
		}
		look(noon.Add(2 * time.Hour))
		for second := range 601 {
			look(noon.Add(time.Duration(second) * time.Second))
		}
		if got := len(j.Runs.Last) - 1; got != runs {
			t.Errorf("%s: %d runs, want %d", schedule, got, runs)
		}
	}
}

func TestOutlook(t *testing.T) {
	began, next := instant(t, "02T03:00").UnixMilli(), instant(t, "03T03:00").UnixMilli()
	v := spec.Service{Spec: spec.ServiceSpec{Replicas: 1, Schedule: "0 4 * * *", ScheduleTimezone: "Europe/Berlin"},
		Runs: &spec.Runs{Passed: began, Last: []spec.Run{{Started: began, Result: spec.RunRunning}}}}
	for now, want := range map[string]Outlook{"03T03:00": {next, 0, "Europe/Berlin"}, "03T03:02": {next, next, "Europe/Berlin"}} {
		if got := OutlookOf(&v, instant(t, now)); got != want {
			t.Errorf("at %s: %+v, want %+v", now, got, want)
		}
	}
}
