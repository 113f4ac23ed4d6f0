package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/filled"
	"github.com/shoalnet/shoal/spec"
)

func TestTaskRecordHasAllFields(t *testing.T) {
	want := filled.Value[spec.Task]()
	record := recordOf(want)
	if d := filled.Differ(record.whole(), want); d != "" {
		t.Errorf("add the field to taskRecord, recordOf and whole: %s", d)
	}
}

// The replicas of a service keep one Spec in memory, also after a restore.
func TestReplicasShareTheirSpec(t *testing.T) {
	c := newCluster(t)
	c.joinAll(3)
	c.network("app", "10.1.0.0/24")
	v := c.service(svcSpec("web", 3*shareLooks, "app"))
	c.settle()
	restored, err := Restore(c.snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]*State{"applied": c.s, "restored": restored} {
		tasks, specs := s.services[v.ID].tasks, map[*spec.TaskSpec]bool{}
		for _, x := range tasks {
			specs[x.Spec] = true
		}
		if len(specs) != 1 {
			t.Errorf("%s: %d tasks have %d specs", name, len(tasks), len(specs))
		}
		tasks[0].changeSpec(func(sp *spec.TaskSpec) { sp.Dir = "/changed" })
		if shareSpec(tasks, 0); tasks[0].Spec.Dir != "/changed" || tasks[1].Spec.Dir != "" {
			t.Errorf("%s: after a change of the first task, it has the directory %q, and the second has %q", name,
				tasks[0].Spec.Dir, tasks[1].Spec.Dir)
		}
	}
}
