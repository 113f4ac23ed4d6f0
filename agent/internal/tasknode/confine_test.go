package tasknode

import (
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

func TestConfine(t *testing.T) {
	for _, c := range []struct {
		role, name, docker string
		want               bool
	}{
		{spec.RoleWorker, "pay.example.test", "{}", true},
		{spec.RoleWorker, "pay", "{}", false},
		{spec.RoleWorker, "pay.example.test", "", false}, // a manager has put it there
		{spec.RoleManager, "pay.example.test", "{}", false},
	} {
		a := &assignment.Assignment{}
		a.Tasks = []spec.Task{{ID: "t", Name: c.name, Docker: c.docker}}
		endpoints := []spec.Endpoint{{Task: "t", TaskName: c.name}}
		confine(endpoints, a, c.role)
		if endpoints[0].ByWorker != c.want {
			t.Errorf("%+v: got %v", c, !c.want)
		}
	}
}
