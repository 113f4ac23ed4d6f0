// Package partlist finds the loops, checks, metrics and reports in the list of an agent's parts.
package partlist

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
)

// List has parts and single jobs. A part has any of the methods below. A job is a function like one of them.
//
//	Run(context.Context)                                  a loop, which ends with the context
//	Check(context.Context, *doctor.Node, *doctor.Report)  a check of doctor
//	Collect(metrics.Sink)                                 metrics
//	Report(*shoalv1.ReportRequest)                        fields of the report to the leader
type List []any

type (
	runner  interface{ Run(context.Context) }
	checker interface {
		Check(context.Context, *doctor.Node, *doctor.Report)
	}
	collector interface{ Collect(metrics.Sink) }
	reporter  interface{ Report(*shoalv1.ReportRequest) }
)

// jobs returns a method of the parts that are a P, and the functions that are an F, in the list's order.
func jobs[P, F any](list List, method func(P) F) (out []F) {
	for _, entry := range list {
		if part, ok := entry.(P); ok {
			out = append(out, method(part))
		} else if f := reflect.ValueOf(entry); f.Kind() == reflect.Func && f.CanConvert(reflect.TypeFor[F]()) {
			out = append(out, f.Convert(reflect.TypeFor[F]()).Interface().(F))
		}
	}
	return out
}

// Loops returns the loops.
func (l List) Loops() []func(context.Context) {
	return jobs(l, func(p runner) func(context.Context) { return p.Run })
}

// Checks returns the checks.
func (l List) Checks() []doctor.Check {
	return jobs(l, func(p checker) doctor.Check { return p.Check })
}

// Collectors returns the collectors.
func (l List) Collectors() []metrics.Collector {
	return jobs(l, func(p collector) metrics.Collector { return p.Collect })
}

// Reports returns the functions that fill in a report.
func (l List) Reports() []func(*shoalv1.ReportRequest) {
	return jobs(l, func(p reporter) func(*shoalv1.ReportRequest) { return p.Report })
}

// Validate returns an error for an entry that has no job, and for a method with a job's name and another signature.
// The list would skip both.
func (l List) Validate() error {
	var errs []error
	for i, entry := range l {
		one, all := List{entry}, 0
		for name, found := range map[string]int{
			"Run": len(one.Loops()), "Check": len(one.Checks()), "Collect": len(one.Collectors()), "Report": len(one.Reports()),
		} {
			if v := reflect.ValueOf(entry); found == 0 && v.Kind() != reflect.Func && v.IsValid() && v.MethodByName(name).IsValid() {
				errs = append(errs, fmt.Errorf("part %d, a %T: its method %s has the wrong signature", i, entry, name))
			}
			all += found
		}
		if all == 0 {
			errs = append(errs, fmt.Errorf("part %d, a %T, has no job", i, entry))
		}
	}
	return errors.Join(errs...)
}
