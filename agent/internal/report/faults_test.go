package report

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

func TestFaultsOf(t *testing.T) {
	a := &assignment.Assignment{Assignment: dataplane.Assignment{
		Networks: []spec.Network{{ID: "n1", Name: "app"}},
		Services: []spec.Service{{ID: "s1", Spec: spec.ServiceSpec{Name: "web"}}},
		Tasks:    []spec.Task{{ID: "t1", Name: "web.1.x", Service: "s1"}, {ID: "t2", Name: "c1"}},
	}}
	for owner, want := range map[objects.Owner]string{
		{Kind: objects.Service, ID: "s1"}: "s1",
		{Kind: objects.Service, ID: "s9"}: "",
		{Kind: objects.Task, ID: "t1"}:    "s1",
		{Kind: objects.Task, ID: "t2"}:    "t2",
		{Kind: objects.Task, ID: "t9"}:    "",
		{Kind: objects.Network, ID: "n1"}: "",
		{Kind: objects.Node}:              "",
		{}:                                "",
	} {
		fs := faultsOf(a, []reconcile.ObjectStatus{{Owner: owner, Phase: reconcile.Failed, Err: "no"}})
		got := ""
		if len(fs) == 1 {
			got = fs[0].Object
		}
		if got != want || len(fs) > 1 {
			t.Errorf("%+v: %v, want %q", owner, fs, want)
		}
	}
	many := make([]reconcile.ObjectStatus, 1000)
	for i := range many {
		many[i] = reconcile.ObjectStatus{Owner: objects.Owner{Kind: objects.Service, ID: "s1"}, Err: strings.Repeat("é", 1000)}
	}
	fs := faultsOf(a, many)
	if len(fs) != maxFaults || len(fs[0].Message) > maxFaultBytes || strings.Trim(fs[0].Message, "é") != "" {
		t.Errorf("%d faults, the first %q", len(fs), fs[0].Message)
	}
	if faultsOf(nil, many) != nil {
		t.Error("faults before the first assignment")
	}
}
