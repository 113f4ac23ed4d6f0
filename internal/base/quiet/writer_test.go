package quiet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// gated is a log that takes lines only while its gate is closed.
type gated struct {
	gate  chan struct{}
	lines []string
}

func (g *gated) Write(b []byte) (int, error) {
	<-g.gate
	g.lines = append(g.lines, string(b))
	return len(b), nil
}

func TestStalledLog(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const size, extra = 1024, 7
		log := &gated{gate: make(chan struct{})}
		var w *Writer
		w = NewWriter(log, func(lines int) { fmt.Fprintf(w, "lost %d", lines) })
		began, kept := time.Now(), 1+backlogMax/size
		for i := range kept + extra {
			fmt.Fprintf(w, "%-*d", size, i)
		}
		if took := time.Since(began); took > patience {
			t.Errorf("a stalled log has held its writer up for %s", took)
		}
		w.Close()
		if took := time.Since(began); took > patience+closeWait {
			t.Errorf("Close has waited for %s", took)
		}
		close(log.gate)
		w.Close()
		if len(log.lines) != kept+1 || log.lines[kept] != fmt.Sprint("lost ", extra) {
			t.Fatalf("the log has %d lines, want %d and the count of the lost ones", len(log.lines), kept)
		}
		for i, line := range log.lines[:kept] {
			if strings.TrimSpace(line) != fmt.Sprint(i) {
				t.Fatalf("line %d is %s", i, strings.TrimSpace(line))
			}
		}
		fmt.Fprint(w, "again")
		if log.lines[len(log.lines)-1] != "again" {
			t.Error("a Write has returned before a working log had its line")
		}
	})
}
