package partlist

import (
	"context"
	"fmt"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
)

type part struct{ name string }

func (part) Run(context.Context)                 {}
func (p part) Report(req *shoalv1.ReportRequest) { req.Build += p.name }

type misspelled struct{ part }

func (misspelled) Collect(chan<- int) {}

func TestJobsKeepTheirOrder(t *testing.T) {
	check := func(context.Context, *doctor.Node, *doctor.Report) {}
	l := List{
		part{"a"}, check, func(req *shoalv1.ReportRequest) { req.Build += "b" }, doctor.Check(check), &part{"c"},
		metrics.Collector(func(metrics.Sink) {}), func(context.Context) {},
	}
	req := &shoalv1.ReportRequest{}
	for _, fill := range l.Reports() {
		fill(req)
	}
	got := fmt.Sprint(req.GetBuild(), len(l.Loops()), len(l.Checks()), len(l.Collectors()), l.Validate())
	if want := "abc3 2 1 <nil>"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNothingIsSkippedSilently(t *testing.T) {
	for _, entry := range []any{nil, "text", func() {}, misspelled{}} {
		if (List{entry}).Validate() == nil {
			t.Errorf("a %T is accepted", entry)
		}
	}
}
