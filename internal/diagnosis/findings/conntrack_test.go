package findings

import "testing"

func TestTracking(t *testing.T) {
	for _, c := range []struct {
		count, most int
		found, full bool
	}{{0, 0, false, false}, {5000, 0, false, false}, {899, 1000, false, false}, {900, 1000, true, false}, {1000, 1000, true, true}, {1500, 1000, true, true}} {
		if f, full := Tracking("host", c.count, c.most); (f != nil) != c.found || full != c.full {
			t.Errorf("%d of %d: %v, full: %t", c.count, c.most, f, full)
		}
	}
}
