package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// TestNewValues: values that managers of before refuse wait for the cluster's level, and
// constraints are judged as before until then.
func TestNewValues(t *testing.T) {
	c := newCluster(t)
	c.joinAll(2)
	c.containersOn()
	c.s.level, c.level = 4, 4
	label := map[string]string{"disk": "SSD"}
	c.must(Command{UpdateNode: &UpdateNode{Ref: "n1", SetLabels: label}})
	for what, change := range map[string]func(*spec.ServiceSpec){
		"a template in the name of a volume": func(sp *spec.ServiceSpec) {
			database(sp)
			sp.Task.Mounts[0].Source = "data-{{.Task.Slot}}"
		},
		"constraint node.ip==192.168.0.1": func(sp *spec.ServiceSpec) { sp.Constraints = []string{"node.ip==192.168.0.1"} },
		"constraint Node.Name==n1":        func(sp *spec.ServiceSpec) { sp.Constraints = []string{"Node.Name==n1"} },
	} {
		sp := svcSpec("new", 1)
		change(&sp)
		cmd := Command{CreateService: &CreateService{ID: c.id("svc"), Spec: sp, Created: c.now}}
		if level, got := cmd.Need(); level != levels.V0_2 || got != "create_service.spec."+what {
			t.Errorf("%s: level %d for %q", what, level, got)
		}
		wantErr(t, c.apply(cmd).Err, ErrLevel, what+" needs all managers at feature level 7")
	}
	sp := svcSpec("old", 1)
	sp.Constraints = []string{"node.labels.disk==ssd"}
	old := c.service(sp)
	c.settle()
	if len(c.live(old.ID)) > 0 {
		t.Error("case does not matter at level 4")
	}
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V0_2}})
	c.level = levels.V0_2
	c.settle()
	c.wantSpread(old.ID, map[string]int{"n1": 1})

	// Each slot has its own volume, on nodes that know how.
	old2 := simSpec(c.s.nodeNames["n2"][0], "n2", "", 2)
	old2.Level, old2.Containers = 4, true
	c.must(Command{UpsertNode: &UpsertNode{Node: old2}})
	sp = svcSpec("db", 3)
	database(&sp)
	sp.Task.Mounts[0].Source = "data-{{.Task.Slot}}"
	db := c.service(sp)
	c.settle()
	c.wantSpread(db.ID, map[string]int{"n1": 3})
	r := c.apply(Command{CreateTask: &CreateTask{ID: c.id("task"), Name: "c1", Node: "n2", Spec: sp.Task}})
	wantErr(t, r.Err, ErrInvalid, "volume name")
}
