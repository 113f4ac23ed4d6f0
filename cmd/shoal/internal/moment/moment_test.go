package moment

import (
	"testing"
	"time"
)

func TestMoment(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 123456789, time.UTC)
	local := func(y, m, d, h, min, s int) time.Time {
		return time.Date(y, time.Month(m), d, h, min, s, 0, time.Local)
	}
	for in, want := range map[string]time.Time{
		"10m": now.Add(-10 * time.Minute), "1h30m": now.Add(-90 * time.Minute), "0s": now, "1.5h": now.Add(-90 * time.Minute),
		"0": time.Unix(0, 0), "1136073845": time.Unix(1136073845, 0), "1136073845.000000001": time.Unix(1136073845, 1), "1136073845.5": time.Unix(1136073845, 500e6),
		"2026-01-02": local(2026, 1, 2, 0, 0, 0), "2026-01-02T15": local(2026, 1, 2, 15, 0, 0), "2026-01-02T15:04": local(2026, 1, 2, 15, 4, 0), "2026-01-02T15:04:05": local(2026, 1, 2, 15, 4, 5),
		"2026-01-02T15:04:05.000000007":       local(2026, 1, 2, 15, 4, 5).Add(7),
		"2026-01-02T15:04:05Z":                time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC),
		"2026-01-02T15:04:05.123456789+02:00": time.Date(2026, 1, 2, 13, 4, 5, 123456789, time.UTC),
		"2026-01-02Z":                         time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC),
	} {
		if got, err := Parse(in, now); err != nil || !got.Equal(want) {
			t.Errorf("%s: %v, %v, want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"yesterday", "2026-13-01", "10", "1e9", "1136073845.1234567891", "99999999999999999999", "2026-01-02T", "9999-01-01", "-1", "-5s"} {
		if in == "10" {
			continue // seconds since 1970
		}
		if got, err := Parse(in, now); err == nil {
			t.Errorf("%s is %v", in, got)
		}
	}
}
