package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // for managers whose machine has no zones

	cron "github.com/netresearch/go-cron"
)

// syntax is that of Debian's crontab, with an optional first field for the seconds, and @every.
const syntax = cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.StepWildcard | cron.LenientSteps | cron.AlignEvery

const example = `want minute, hour, day, month and weekday, like "0 3 * * *" for 03:00 on each day`

// Times are the instants of a schedule.
type Times struct {
	dial cron.Schedule // of a clock that is never set, so it gets and gives a zone's times as UTC
	zone *time.Location
	// fixed is set for times of the day. These come once, also when the clocks change.
	fixed bool
}

// Parse reads a schedule in a time zone. Without a zone it uses the schedule's CRON_TZ= or TZ=, or UTC.
func Parse(schedule, zone string) (Times, error) {
	t, err := parse(strings.Fields(schedule), zone)
	if err != nil {
		return t, fmt.Errorf("schedule %.80q: %w", schedule, err)
	}
	return t, nil
}

func parse(fields []string, zone string) (t Times, err error) {
	if len(fields) > 0 {
		if name, ok := strings.CutPrefix(strings.TrimPrefix(fields[0], "CRON_"), "TZ="); ok {
			if zone != "" && zone != name {
				return t, fmt.Errorf("the job also has the time zone %.80s: name only one", zone)
			}
			zone, fields = name, fields[1:]
		}
	}
	t.zone, err = loadZone(cmp.Or(zone, "UTC"))
	if err != nil {
		return t, err
	}
	text := strings.ToLower(strings.Join(fields, " "))
	switch {
	case text == "@reboot":
		return t, errors.New("a cluster has no single boot: leave the schedule out, and the job runs once")
	case strings.HasPrefix(text, "@every"):
		t.zone = time.UTC // an interval ignores changes of the clocks
	case strings.HasPrefix(text, "@"):
		t.fixed = text != "@hourly"
	case len(fields) == 5 || len(fields) == 6:
		minute, hour := fields[len(fields)-5], fields[len(fields)-4]
		t.fixed = !strings.ContainsAny(minute[:1]+hour[:1], "*?")
	default:
		return t, errors.New(example)
	}
	t.dial, err = parseDial(text)
	if err != nil {
		return t, explain(fields)
	}
	if t.dial.Next(time.Unix(0, 0).UTC()).IsZero() {
		return t, errors.New("no day has this time")
	}
	return t, nil
}

func parseDial(text string) (cron.Schedule, error) {
	return cron.MustNewParser(syntax).WithMaxSearchYears(searchYears).Parse("TZ=UTC " + strings.ToLower(text))
}

var fieldNames = [...]string{"second (0-59)", "minute (0-59)", "hour (0-23)", "day (1-31)", "month (1-12 or jan-dec)", "weekday (0-7 or sun-sat)"}

// explain returns what is wrong with a schedule that the parser refuses. The parser's errors are about its own options.
func explain(fields []string) error {
	if strings.HasPrefix(fields[0], "@") {
		return errors.New("want @hourly, @daily, @weekly, @monthly, @yearly, or @every with an interval of at least 1s, like 90m or 24h")
	}
	for i, field := range fields {
		alone, at := strings.Fields("* * * * * *"), i+len(fieldNames)-len(fields)
		alone[at] = field
		if _, err := parseDial(strings.Join(alone, " ")); err != nil {
			return fmt.Errorf("%q is no %s: use values, lists, ranges, * and steps like */5", field, fieldNames[at])
		}
	}
	return errors.New(example)
}

// searchYears is the longest gap between two times: that of a 29 February on a certain weekday.
const searchYears = 41

var (
	zoneName = regexp.MustCompile(`^[A-Z][\w+-]*(/[\w+-]+)*$`)
	zones    sync.Map // by name
)

func loadZone(name string) (*time.Location, error) {
	if known, ok := zones.Load(name); ok {
		zone, _ := known.(*time.Location)
		return zone, nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" || !zoneName.MatchString(name) {
		return nil, fmt.Errorf("unknown time zone %.80q: use a name like Europe/Berlin, America/New_York or UTC", name)
	}
	zones.Store(name, zone)
	return zone, nil
}

// Fixed reports whether the schedule names times of the day. Any other just follows the clock.
func (t Times) Fixed() bool { return t.fixed }

// Zone returns the time zone of the schedule.
func (t Times) Zone() *time.Location { return t.zone }

// Next returns the first time after an instant, or the zero time if there is none. A fixed time that a change of the
// clocks leaves out comes at the change. One that the clocks show twice comes only the first time.
func (t Times) Next(after time.Time) time.Time {
	after = after.Truncate(time.Second)
	for {
		first := after.Add(time.Second).In(t.zone)
		start, end := first.ZoneBounds()
		offset := t.offset(first)
		dial := t.dial.Next(after.Add(offset).UTC())
		if dial.IsZero() {
			return dial
		}
		at, repeatedUntil := dial.Add(-offset), start.Add(t.offset(start.Add(-time.Second))-offset)
		switch {
		case t.fixed && at.Before(repeatedUntil):
			after = repeatedUntil.Add(-time.Second)
		case end.IsZero() || at.Before(end) || !end.After(first):
			return at
		case t.fixed && at.Before(end.Add(t.offset(end)-offset)):
			return end.UTC()
		default:
			after = end.Add(-time.Second)
		}
	}
}

func (t Times) offset(at time.Time) time.Duration {
	_, seconds := at.In(t.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// Last returns the latest time after one instant and up to another, or the zero time if there is none.
func (t Times) Last(after, upTo time.Time) (last time.Time) {
	// Halving the span keeps the work small after a long outage.
	for low, high := after.Unix(), upTo.Unix(); low < high; {
		middle := low + (high-low)/2
		if at := t.Next(time.Unix(middle, 0)); at.IsZero() || at.After(upTo) {
			high = middle
		} else {
			last, low = at, at.Unix()
		}
	}
	return last
}

var stepRE = regexp.MustCompile(`/(\d+)`)

// Misleading returns an error for a valid schedule whose times aren't those that it seems to say.
func Misleading(schedule string) error {
	fields := slices.DeleteFunc(strings.Fields(schedule), func(f string) bool { return strings.Contains(f, "TZ=") })
	if len(fields) == 2 && strings.EqualFold(fields[0], "@every") {
		if every, _ := time.ParseDuration(fields[1]); every%time.Second != 0 {
			return fmt.Errorf("schedule %q: write whole seconds", schedule)
		}
	}
	spans := []int{60, 60, 24, 31, 12, 7}
	for i, field := range fields {
		at := i + len(spans) - len(fields)
		for _, m := range stepRE.FindAllStringSubmatch(field, -1) {
			if step, _ := strconv.Atoi(m[1]); at >= 0 && step > spans[at] {
				return fmt.Errorf("schedule %q: the step %d is beyond the %s, which begins anew before it: for an interval, write one like @every 90m",
					schedule, step, fieldNames[at])
			}
		}
	}
	return nil
}
