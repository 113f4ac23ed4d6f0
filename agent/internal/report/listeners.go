package report

import (
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/node/assignment"
)

// Listeners adds to reports what is wrong with where a node's programs listen.
type Listeners struct {
	Reader     findings.Reader // nil: nothing is known
	Assignment func() *assignment.Assignment
	Tasks      func() []findings.Task // returns the tasks whose programs are expected to listen

	watch findings.Watch
}

// Report adds the findings to a report.
func (l *Listeners) Report(req *shoalv1.ReportRequest) {
	if a := l.Assignment(); l.Reader != nil && a.Known() {
		assigned := findings.Assigned{Index: a.Index, Networks: a.Networks, Services: a.AllServices()}
		req.Findings = l.watch.Look(l.Reader, assigned, l.Tasks(), time.Now())
	}
}
