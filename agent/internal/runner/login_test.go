package runner

import (
	"testing"

	"github.com/shoalnet/shoal/internal/feature/names"
	"github.com/shoalnet/shoal/spec"
)

// TestNewLoginReachesReplica: a replica that this node starts again by itself pulls with the new login.
func TestNewLoginReachesReplica(t *testing.T) {
	task := spec.Task{ID: "t", Service: "web", Spec: spec.TaskSpec{Container: spec.Container{Image: "web:1", RegistryAuth: "old"}}}
	asked := task.Spec.Clone()
	r := &runner{Tasks: &Tasks{cfg: Config{DNS: &names.Host{}}}, task: task, asked: &asked}
	task.Spec.RegistryAuth, task.Spec.Pull = "new", spec.PullAlways
	r.heed(task)
	if r.asked.RegistryAuth != "new" || r.asked.Pull != spec.PullAlways || r.task.Spec.RegistryAuth != "new" {
		t.Errorf("the next run has %+v", r.asked.Container)
	}
}
