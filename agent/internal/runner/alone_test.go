package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// booted returns a node without managers, whose machine has lost a task's program. cached is the task as the
// node's last assignment has it.
func booted(t *testing.T, task, cached spec.Task, configDir string) *bench {
	t.Helper()
	st := found(task, runtime.Exited, 137)
	st.Err, st.Inferred = "the machine was restarted", true
	b := newBench(t, st)
	b.blobs.dir = configDir
	b.delay = time.Millisecond
	b.fail("blobs", errors.New("no leader"))
	if err := b.adopt(context.Background(), []spec.Task{cached}); err != nil {
		t.Fatal(err)
	}
	b.give(false, cached)
	b.pruneBlobs()
	b.deserted.Store(true)
	return b
}

func TestReplicaRestartsAfterBoot(t *testing.T) {
	t.Parallel()
	b := booted(t, replica(nil), replica(nil), "")
	b.await("start t1")
	b.listens("t1", true)
	b.await("t1: running")
	if task, _, _ := b.Find("t1"); task.Attempt != 0 {
		t.Errorf("the boot counts as attempt %d", task.Attempt)
	}
	if down := b.Down(); len(down) > 0 {
		t.Errorf("down: %v", down)
	}
}

func TestReplacementWaitsForARestartedReplica(t *testing.T) {
	t.Parallel()
	b := booted(t, replica(nil), replica(nil), "")
	b.await("start t1")
	b.listens("t1", true)
	b.await("t1: running")

	// The managers have got a report from before the restart.
	ended, next := unwantedTask(replica(nil)), replica(nil)
	ended.Status = spec.TaskStatus{State: spec.TaskFailed, Released: true}
	next.ID = "t2"
	open := b.gate("release t1")
	defer open()
	b.give(true, next, ended)
	b.await("t2: preparing waits for the end of the replica that it replaces")
	b.never("create t2")
	open()
	b.await("start t2")
}

func TestReplicaStaysDownAfterBoot(t *testing.T) {
	t.Parallel()
	writer, reported := replica(nil), replica(nil)
	writer.Spec.SingleWriter = true
	reported.Status = spec.TaskStatus{State: spec.TaskFailed, At: 1}
	benches := map[string]*bench{
		"a single writer":           booted(t, writer, writer, ""),
		"the managers know its end": booted(t, replica(nil), reported, ""),
		"the managers stopped it":   booted(t, replica(nil), unwantedTask(replica(nil)), ""),
	}
	time.Sleep(3 * alonePoll) // nothing may happen
	for name, b := range benches {
		b.await("release t1")
		b.never("renew t1")
		if _, down := b.Down()["t1"]; down != (name == "a single writer") {
			t.Errorf("%s: listed as down: %t", name, down)
		}
	}
}

func TestWritersEndIsInferredOnlyWithoutARecord(t *testing.T) {
	t.Parallel()
	writer := replica(nil)
	writer.Spec.SingleWriter = true
	for _, inferred := range []bool{true, false} {
		st := found(writer, runtime.Exited, 137)
		st.Inferred = inferred
		b := newBench(t, st)
		if err := b.adopt(t.Context(), []spec.Task{writer}); err != nil {
			t.Fatal(err)
		}
		for was := (spec.TaskStatus{}); !was.Released; was = b.Statuses()["t1"] {
			if err := b.Changed(t.Context(), "t1", was); err != nil {
				t.Fatal(err)
			}
		}
		if got := b.Statuses()["t1"]; got.Inferred != inferred {
			t.Errorf("inferred: %t; the status is %+v", inferred, got)
		}
	}
}

func TestCachedAssignmentStartsNoJob(t *testing.T) {
	t.Parallel()
	a := &assignment.Assignment{}
	a.Services = []spec.Service{{ID: "job", Spec: spec.ServiceSpec{Mode: spec.ModeReplicatedJob}}, {ID: "web"}}
	a.Tasks = []spec.Task{{ID: "t1", Service: "job"}, {ID: "t2", Service: "web"}}
	if got := startable(a, false); len(got) != 1 || got[0].ID != "t2" || len(startable(a, true)) != 2 {
		t.Errorf("from the disk: %v", got)
	}
}

// After a boot, containerd or a volume's disk may come later than the agent.
func TestFailedRestartIsRepeated(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"renew t1", "create t1", "start t1"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, found(replica(nil), runtime.Exited, 137))
			b.fail(step, errors.New("not yet"))
			b.deserted.Store(true)
			if err := b.adopt(context.Background(), nil); err != nil {
				t.Fatal(err)
			}
			b.await("t1: failed not yet released")
			b.forget()
			b.fail(step, nil)
			b.await("start t1")
			b.listens("t1", true)
			b.await("t1: running")
		})
	}
}

func TestBlobsWithoutManagers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	withConfig := replica(nil)
	withConfig.Spec.Configs = []spec.BlobRef{{ID: "config1", Name: "site"}}
	withBoth := withConfig
	withBoth.Spec.Secrets = []spec.BlobRef{{ID: "secret1", Name: "key"}}

	b := newBench(t)
	b.blobs.dir, b.delay = dir, time.Millisecond
	b.give(true, withBoth)
	b.await("start t1")
	b.fail("blobs", errors.New("no leader"))
	b.deserted.Store(true)
	b.forget()
	b.exit("t1", 1, "")
	b.await("start t1")
	if files, _ := filepath.Glob(dir + "/*"); len(files) != 1 || filepath.Base(files[0]) != "config1.json" {
		t.Errorf("on disk: %v, want only the config", files)
	}

	b = booted(t, withBoth, withBoth, dir)
	b.await("t1: preparing waiting for a manager to give its secrets and configs: no leader")
	if st := b.Down()["t1"]; !strings.Contains(st.Message, "secrets") {
		t.Errorf("a replica without its secret is listed as %+v", st)
	}

	b = booted(t, withConfig, withConfig, dir)
	b.await("start t1")
	b.give(true)
	b.await("t1 gone")
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("after the last task: %v, %v", files, err)
	}
}
