package dataplane

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// A task keeps its egress address for as long as its sandbox exists, unless its service gives the address up.
func TestEgressOutlivesTheService(t *testing.T) {
	tasks, running := []spec.Task{{ID: "task", Service: "svc"}}, []spec.Sandbox{{Task: "task"}}
	with := func(egress string) *Assignment {
		return &Assignment{Tasks: tasks, Addresses: []spec.Address{{Name: "public"}},
			Services: []spec.Service{{ID: "svc", Spec: spec.ServiceSpec{Egress: egress}}}}
	}
	var e egresses
	for _, step := range []struct {
		what      string
		assigned  *Assignment
		sandboxes []spec.Sandbox
		want      string
	}{
		{"assigned", with("public"), nil, "public"},
		{"updated without it", with(""), running, ""},
		{"updated with it", with("public"), running, "public"},
		{"service and address removed", &Assignment{Tasks: tasks}, running, "public"},
		{"task removed", &Assignment{}, running, "public"},
		{"sandbox removed", &Assignment{}, nil, ""},
	} {
		if e = e.update(step.assigned, step.sandboxes); e["task"] != step.want {
			t.Fatalf("%s: the task has egress %q, want %q", step.what, e["task"], step.want)
		}
	}
}
