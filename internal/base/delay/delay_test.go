package delay

import (
	"testing"
	"time"
)

var begin = time.Unix(1000, 0)

func at(seconds float64) time.Time { return begin.Add(time.Duration(seconds * float64(time.Second))) }

func TestPeak(t *testing.T) {
	var p Peak
	if p.Note(Noise, at(0)); p.At(at(0)) != 0 {
		t.Errorf("noise gives %s", p.At(at(0)))
	}
	p.Note(2*time.Second, at(0))
	p.Note(100*time.Millisecond, at(1))
	for seconds, want := range map[float64]time.Duration{0: 2 * time.Second, 20: time.Second, 40: time.Second / 2, 120: 0} {
		if got := p.At(at(seconds)); got != want {
			t.Errorf("after %v s: %s, want %s", seconds, got, want)
		}
	}
}

func TestGauge(t *testing.T) {
	var g Gauge
	for _, d := range []time.Duration{time.Second, 750 * time.Millisecond, 500 * time.Millisecond} {
		g.Note(d, at(0))
	}
	if g.Note(time.Second, at(30)); g.At(at(30)) != 0 {
		t.Errorf("stalls that are far apart give %s", g.At(at(30)))
	}
	if g.Note(3*time.Second, at(35)); g.At(at(35)) != time.Second {
		t.Errorf("a second stall gives %s, want the shorter of the two", g.At(at(35)))
	}
}

func TestStretch(t *testing.T) {
	for _, c := range [][4]time.Duration{{5, 0, 60, 5}, {5, 2, 60, 25}, {5, 20, 60, 60}, {90, 20, 60, 90}} {
		if got := Stretch(c[0], c[1], 10, c[2]); got != c[3] {
			t.Errorf("Stretch(%d, %d, 10, %d) = %d, want %d", c[0], c[1], c[2], got, c[3])
		}
	}
}
