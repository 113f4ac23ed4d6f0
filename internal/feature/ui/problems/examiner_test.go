package problems

import (
	"fmt"
	"testing"
	"time"
)

// TestExaminer checks that every node has its turn at a bounded rate, also while many have findings.
func TestExaminer(t *testing.T) {
	e, names := &Examiner{Every: 5 * time.Second}, map[string]string{}
	for i := range 1000 {
		names[fmt.Sprint(i)] = fmt.Sprint("node", i)
	}
	e.Admit(names)
	for second := range int64(200) {
		due := e.due(time.Unix(second, 0))
		if len(due) > examineRate {
			t.Fatalf("%d nodes in one second", len(due))
		}
		for _, p := range due {
			p.busy, p.answered, p.checks = false, true, []*check{{Status: LevelWarn}}
		}
	}
	if _, examined := e.Findings(); examined != 1000 {
		t.Errorf("%d nodes were examined in 200 s", examined)
	}
}
