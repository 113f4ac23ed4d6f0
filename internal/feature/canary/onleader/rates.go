package onleader

import (
	"fmt"
	"math"
)

// rate counts the errors among some attempts.
type rate struct{ errors, total uint64 }

func (r rate) ratio() float64 { return min(1, float64(r.errors)/float64(max(r.total, 1))) }

func (r rate) String() string { return fmt.Sprintf("%d of %d", r.errors, r.total) }

// comparison holds one kind of errors of both versions.
type comparison struct {
	what     string
	old, new rate
}

func (c comparison) String() string {
	return fmt.Sprintf("%s %s with the new version (%.1f%%), and %s with the old (%.1f%%)",
		c.new, c.what, 100*c.new.ratio(), c.old, 100*c.old.ratio())
}

// usual returns the rate to compare with. An old version with hardly any traffic, as beside a share of 100%, is taken
// to have at least 1% of errors.
func (c comparison) usual() rate {
	if c.old.total >= fewSamples {
		return c.old
	}
	return rate{max(1, uint64(100*c.old.ratio())), 100}
}

// clearlyWorse reports whether the new version needs no further trial. It is asked every second, so its bound on
// chance is much lower than that of worse.
func (c comparison) clearlyWorse() bool {
	old := c.usual()
	return c.new.errors >= 5 && c.new.ratio() >= 2*old.ratio()+0.01 && chance(old, c.new) < 1e-5
}

// worse reports whether the new version has more errors than chance explains, by a margin that matters. With too few
// attempts to tell, each error counts against it.
func (c comparison) worse() bool {
	old := c.usual()
	more := c.new.ratio() > old.ratio()+0.001 && c.new.ratio() > min(1.25*old.ratio(), old.ratio()+0.05)
	return more && (c.new.total < fewSamples || chance(old, c.new) < 0.02)
}

// chance returns how likely the new version is to get at least as many of all errors if both versions are equally
// good. That is Fisher's exact test, which also holds for small counts.
func chance(old, new rate) float64 {
	if new.ratio() <= old.ratio() {
		return 1
	}
	drawn, got := float64(new.total), float64(min(new.errors, new.total))
	all, bad := drawn+float64(old.total), got+float64(min(old.errors, old.total))
	// The terms of the hypergeometric distribution fall from here on, each by a simple factor.
	term := math.Exp(logChoose(bad, got) + logChoose(all-bad, drawn-got) - logChoose(all, drawn))
	sum := 0.0
	for k := got; term > sum*1e-9 && k < got+1e6; k++ {
		sum += term
		term *= (bad - k) * (drawn - k) / ((k + 1) * (all - bad - drawn + k + 1))
	}
	return sum
}

func logChoose(n, k float64) float64 {
	logFactorial := func(x float64) float64 { l, _ := math.Lgamma(x + 1); return l }
	return logFactorial(n) - logFactorial(k) - logFactorial(n-k)
}
