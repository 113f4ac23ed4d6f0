package outlook

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestJobRuns(t *testing.T) {
	for _, k := range []struct{ mode, schedule, want string }{
		{spec.ModeReplicated, "", ""},
		{spec.ModeReplicatedJob, "", "the retry will wait"},
		{spec.ModeReplicatedJob, "@daily", "the next run will wait"},
		{spec.ModeGlobalJob, "", "will start no run"},
		{spec.ModeGlobalJob, "@daily", ""},
	} {
		text, _ := Cluster{}.jobRuns(&spec.Service{Spec: spec.ServiceSpec{Name: "job", Mode: k.mode, Schedule: k.schedule}})
		if (text == "") != (k.want == "") || !strings.Contains(text, k.want) {
			t.Errorf("%s %s: got %q, want %q", k.mode, k.schedule, text, k.want)
		}
	}
}

func TestFailingDrains(t *testing.T) {
	c := Cluster{
		Nodes: []spec.Node{{ID: "1", Name: "a"}, {ID: "2", Name: "b"}, {ID: "3", Name: "c"}},
		Services: []spec.Service{
			{ID: "db", Spec: spec.ServiceSpec{Constraints: []string{"node.name==a"}}},
			{ID: "web", Spec: spec.ServiceSpec{Constraints: []string{"node.name!=a"}}},
		},
	}
	for _, on := range [][3]string{{"db.1", "db", "1"}, {"web.1", "web", "2"}, {"own", "", "3"}} {
		c.Tasks = append(c.Tasks, spec.Task{Name: on[0], Service: on[1], Node: on[2], Desired: spec.DesiredRunning})
	}
	got := c.failingDrains()
	if len(got) != 2 || !strings.Contains(got[0].Text, "db.1") || !strings.Contains(got[1].Text, "own") {
		t.Errorf("got %v", got)
	}
}
