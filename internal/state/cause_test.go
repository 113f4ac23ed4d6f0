package state

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestCausesByLevel checks that the log and the state have causes from their level on, and the same messages before.
func TestCausesByLevel(t *testing.T) {
	for _, level := range []int{cause.Level - 1, cause.Level} {
		c := newClusterAt(t, level, 24)
		n := c.joinAll(1)[0]
		c.must(Command{RaiseLevel: &RaiseLevel{Level: level}})
		web := c.service(svcSpec("web", 1))
		c.settle()
		c.down(n)
		c.settle()
		got := map[string]spec.Cause{}
		for _, x := range c.s.Tasks(TaskFilter{Service: web.ID, All: true}) {
			got[x.Status.Message] = x.Status.Cause
		}
		want := map[string]spec.Cause{
			"node n1 is down": cause.At(level, cause.New(cause.NodeDown, cause.Node, "n1")),
			"no node fits: n1 is down; you can start n1": cause.At(level,
				cause.New(cause.NoNode, cause.Detail, "no node fits: n1 is down", cause.Choices, "start n1")),
		}
		if !maps.Equal(got, want) {
			t.Errorf("level %d: got %q, want %q", level, got, want)
		}
		stored := string(slices.Concat(c.log...)) + string(c.snapshot())
		if has := strings.Contains(stored, `"cause"`); has != (level == cause.Level) {
			t.Errorf("level %d: causes are stored: %v", level, has)
		}
	}
}
