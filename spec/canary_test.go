package spec

import (
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestParseCanary(t *testing.T) {
	for in, want := range map[string]int{"10%": 10, "10": 10, " 0 %\r\n": 0, "100%": 100,
		"": -1, "%": -1, "0.5%": -1, "101%": -1, "-1": -1, "10%%": -1, "ten": -1} {
		if got, err := ParseCanaryPercent(in); (err != nil) != (want < 0) || err == nil && *got != want {
			t.Errorf("share %q: %v, want %d", in, err, want)
		}
	}
	for in, want := range map[string]time.Duration{"5m": 5 * time.Minute, "90S": 90 * time.Second, "0": 0,
		"5": -1, "1s": -1, "-5m": -1, "5500ms": -1, "200h": -1} {
		if got, err := ParseCanaryAuto(in); (err != nil) != (want < 0) || err == nil && *got != want {
			t.Errorf("time %q: %v, want %s", in, err, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		in := rapid.OneOf(rapid.String(), rapid.StringMatching(`[-+ ]?[0-9]{0,22}[%smh.]{0,2}`)).Draw(t, "text")
		if p, err := ParseCanaryPercent(in); err == nil {
			if again, err := ParseCanaryPercent(strconv.Itoa(*p) + "%"); err != nil || *again != *p || *p < 0 || *p > 100 {
				t.Fatalf("%q is read as %d%%", in, *p)
			}
		}
		if d, err := ParseCanaryAuto(in); err == nil && *d != 0 && (*d < MinCanaryAuto || *d > MaxCanaryAuto) {
			t.Fatalf("%q is read as %s", in, *d)
		}
	})
}
