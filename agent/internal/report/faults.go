package report

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// maxFaults and maxFaultBytes bound a report: a range of 16,384 ports may be held.
const (
	maxFaults     = 50
	maxFaultBytes = 300
)

// faultsOf tells the managers of the services and tasks that this node can't do
// all it should for, by the objects of vip and ingress that failed.
func faultsOf(a *assignment.Assignment, failed []reconcile.ObjectStatus) []*shoalv1.ReportRequest_Fault {
	if a == nil {
		return nil
	}
	var out []*shoalv1.ReportRequest_Fault
	for _, o := range failed {
		id := faultOf(a, o.Owner)
		if id == "" {
			continue
		}
		if len(out) == maxFaults {
			break
		}
		f := &shoalv1.ReportRequest_Fault{Object: id, Message: strings.ToValidUTF8(o.Err[:min(len(o.Err), maxFaultBytes)], "")}
		if o.Failure != nil {
			f.Cause = api.Cause(cause.In(o.Failure.Err))
		}
		out = append(out, f)
	}
	return out
}

// faultOf is the ID under which the managers keep the faults of an owner: that of a service,
// or of a task that is no service's; "" for what is neither, or not known any more.
func faultOf(a *assignment.Assignment, o objects.Owner) string {
	switch o.Kind {
	case objects.Service:
		if a.AllServices().Get(o.ID) != nil {
			return o.ID
		}
	case objects.Task:
		if i := slices.IndexFunc(a.Tasks, func(t spec.Task) bool { return t.ID == o.ID }); i >= 0 {
			return cmp.Or(a.Tasks[i].Service, o.ID)
		}
	}
	return ""
}
