package onnode

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/requests"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

type kernel struct{ reads int }

func (k *kernel) Task(string) (requests.Counts, error) {
	k.reads++
	return requests.Counts{Accepted: 7, Reset: 2, Dropped: 1}, nil
}

func (*kernel) Refused(string) (map[netip.Addr]uint64, error) { return nil, nil }

// TestReport: only services with an active canary are counted, with all of their replicas.
func TestReport(t *testing.T) {
	a := &assignment.Assignment{}
	a.Tasks = []spec.Task{{ID: "here", Service: "web"}, {ID: "other", Service: "db"}}
	view := &spec.View{
		Services: []spec.Service{{ID: "db"}, {ID: "web", Canary: &spec.Canary{State: spec.CanaryRolledBack}}},
		Endpoints: []spec.Endpoint{
			{Task: "here", Service: "web"}, {Task: "idle", Service: "web"}, {Task: "other", Service: "db"},
		},
	}
	k := &kernel{}
	c := Counter{Assignment: func() *assignment.Assignment { return a }, View: func() *spec.View { return view },
		Kernel: k,
		Proxy: func() map[string]struct{ Requests, Errors uint64 } {
			return map[string]struct{ Requests, Errors uint64 }{"here": {5, 4}, "other": {9, 9}}
		}}
	req := &shoalv1.ReportRequest{}
	if c.Report(req); req.CanaryCounts != nil || k.reads != 0 {
		t.Fatalf("without an active canary: %v after %d readings", req.CanaryCounts, k.reads)
	}
	view.Services[1].Canary.State = spec.CanaryRunning
	c.Report(req)
	got := map[string]spec.CanaryCounts{}
	for id, counts := range req.CanaryCounts {
		got[id] = api.ToCanaryCounts(counts)
	}
	want := map[string]spec.CanaryCounts{"here": {Requests: 5, Errors: 4, Connections: 7, Refused: 3}, "idle": {}}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("reports %v, want %v", got, want)
	}
}
