package state

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// held returns what is said of the tasks of a service that the managers don't replace yet.
func (c *cluster) held(id string) (out []string) {
	for _, t := range c.s.services[id].tasks {
		if why := c.s.Held(t.ID, c.now); why != "" {
			out = append(out, why)
		}
	}
	return out
}

func TestHeld(t *testing.T) {
	c, _, web, _ := homeGoesDown(t)
	c.pass(91_000)
	if got := c.held(web); !slices.Equal(got, []string{"replaced in 30s unless n3 returns (--replace-after)"}) {
		t.Errorf("during the wait: %q", got)
	}
	c.settle()
	if got := c.held(web); got != nil {
		t.Errorf("after the wait: %q", got)
	}

	c, each := updateCluster(t, 2, 0, func(sp *spec.ServiceSpec) { sp.Mode = spec.ModeGlobal })
	c.avail(c.sorted()[1], spec.AvailabilityPause)
	if got := c.held(each); got != nil {
		t.Errorf("before the update: %q", got)
	}
	c.change(each, env("2"))
	c.settle()
	if got := c.held(each); !slices.Equal(got, []string{"runs an old version until n2, which is paused, is active again"}) {
		t.Errorf("on a paused node: %q", got)
	}
}

func TestStepOfTheClockKeepsWaits(t *testing.T) {
	for _, by := range []time.Duration{-24 * time.Hour, -30 * time.Second, 90 * time.Second, 24 * time.Hour} {
		left := func(c *cluster, step bool) int64 {
			if step {
				c.now += by.Milliseconds()
				c.must(Command{StepClock: &StepClock{By: by.Milliseconds()}})
			}
			ops, next := Plan(c.s, c.now)
			if len(ops) > 0 || next == 0 {
				t.Fatalf("a step by %s: the plan is %v, and the next at %d", by, ops, next)
			}
			return next - c.now
		}
		rest := func(c *cluster) *cluster {
			for range 30 {
				c.plan()
				for _, n := range c.sorted() {
					c.step(n)
				}
			}
			c.pass(1000)
			return c
		}
		absent, _, _, _ := homeGoesDown(t)
		updating, id := updateCluster(t, 2, 2, slowly(spec.FailurePause))
		updating.change(id, env("2"))
		watching, id := updateCluster(t, 1, 1, slowly(spec.FailurePause))
		watching.change(id, env("2"))
		restarting, id := updateCluster(t, 1, 1, func(sp *spec.ServiceSpec) { sp.RestartDelay = 30 * time.Second })
		restarting.crashOne(id, "V=1")
		for name, c := range map[string]*cluster{"replace-after": absent, "delay": updating, "monitor": watching, "restart delay": restarting} {
			if before, after := left(rest(c), false), left(c, true); before != after {
				t.Errorf("%s: a step by %s changes the wait from %d to %d ms", name, by, before, after)
			}
		}
	}
}

// Below levels.V1_1 no leader moves the stored times.
func TestReplaceAfterOutlastsClockBehind(t *testing.T) {
	c, _, _, _ := homeGoesDown(t)
	if ops, _ := Plan(c.s, c.now-30_000); len(ops) > 0 {
		t.Errorf("the plan is %v", ops)
	}
}
