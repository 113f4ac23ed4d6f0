package state

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

func (c *cluster) scheduled(edits ...func(*spec.ServiceSpec)) *service {
	sp := jobSpec("dump", 1, 0)
	sp.Schedule = "0 3 * * *"
	for _, edit := range edits {
		edit(&sp)
	}
	return c.s.services[c.service(sp).ID]
}

// stepOf is the step that a leader would propose now.
func (c *cluster) stepOf(v *service, start bool) Command {
	step := &StepJob{Service: v.ID, Version: v.Version, Was: v.Runs.Passed, Passed: v.Runs.Passed, Start: start, Now: c.now}
	if start {
		step.Passed++
	}
	return Command{StepJob: step}
}

// wantRuns lets the cluster come to rest, and compares the results, the newest first, and the number of tasks.
func (c *cluster) wantRuns(v *service, results string, tasks int) {
	c.Helper()
	c.settle()
	c.must(c.stepOf(v, false))
	c.settle()
	var got []string
	for _, r := range v.Runs.Last {
		got = append(got, r.Result)
	}
	if strings.Join(got, " ") != results || len(v.tasks) != tasks {
		c.Fatalf("the runs are %+v with %d tasks, want %q with %d\n%s", v.Runs.Last, len(v.tasks), results, tasks, c.dump())
	}
}

func fails(spec.Task) spec.TaskState { return spec.TaskFailed }

func TestOnlyItsTimeStartsAJob(t *testing.T) {
	c := newCluster(t)
	c.joinAll(2)
	v := c.scheduled()
	c.change(v.ID, env("1"))
	c.wantRuns(v, "", 0)
	c.wantDesired(v.ID, 0)

	start := c.stepOf(v, true)
	c.must(start)
	if err := c.apply(start).Err; !errors.Is(err, ErrConflict) {
		t.Fatalf("the same time again: %v", err)
	}
	c.wantRuns(v, "running", 1)
	c.change(v.ID, env("2"))
	c.must(Command{UpdateService: &UpdateService{Ref: v.ID, Rollback: true}})
	c.change(v.ID, env("3"))
	c.wantRuns(v, "running", 1)
	c.wantVersions(v.ID, map[string]int{"V=1": 1})
	if err := c.apply(Command{UpdateService: &UpdateService{Ref: v.ID, Run: true}}).Err; err == nil {
		t.Fatal("a second run has begun beside the first")
	}
	c.fates(completes)
	c.wantRuns(v, "succeeded", 1)

	c.fates(runs)
	c.must(c.stepOf(v, true))
	c.wantRuns(v, "running succeeded", 2)
	c.wantVersions(v.ID, map[string]int{"V=3": 1})
	c.change(v.ID, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ })
	c.wantRuns(v, "running stopped succeeded", 3)
	c.scale(v.ID, 0)
	c.wantRuns(v, "stopped stopped succeeded", 0)
	c.scale(v.ID, 1)
	c.wantRuns(v, "stopped stopped succeeded", 0)
	c.checkReplay(len(c.log) / 2)
}

func TestFailedRuns(t *testing.T) {
	for attempts := range 3 {
		c := newCluster(t)
		c.joinAll(2)
		v := c.scheduled(func(sp *spec.ServiceSpec) { sp.RestartMax = attempts })
		c.must(c.stepOf(v, true))
		for made := 1; made <= attempts+1; made++ {
			c.wantRuns(v, "running", made)
			c.pass(60_000) // a long run doesn't reset the count
			c.fail(c.live(v.ID)[0])
		}
		c.wantRuns(v, "failed", attempts+1)
		c.must(c.stepOf(v, true))
		if run := v.Runs.Last[1]; !strings.Contains(run.Message, "exit status 1") || !JobFailed(c.s, v.ID) {
			t.Errorf("during the next run, the job isn't failed by %+v", run)
		}
		c.fates(completes)
		c.wantRuns(v, "succeeded failed", attempts+2)
		if JobFailed(c.s, v.ID) {
			t.Error("the job is still failed")
		}
	}
}

func TestRunOnANodeThatGoesDown(t *testing.T) {
	c := newCluster(t)
	c.joinAll(2)
	v := c.scheduled()
	c.must(c.stepOf(v, true))
	c.settle()
	n := c.nodes[c.live(v.ID)[0].Node]
	c.down(n)
	c.wantRuns(v, "failed", 1)
	c.fates(completes)
	c.back(n)
	c.wantRuns(v, "succeeded", 1)
}

func TestScheduledGlobalJob(t *testing.T) {
	c := newCluster(t)
	c.joinAll(2)
	v := c.scheduled(func(sp *spec.ServiceSpec) { sp.Mode, sp.Replicas = spec.ModeGlobalJob, 0 })
	c.fates(completes)
	c.must(c.stepOf(v, true))
	c.wantRuns(v, "succeeded", 2)
	c.join("late").fate = completes
	c.wantRuns(v, "succeeded", 2)
	c.must(c.stepOf(v, true))
	c.wantRuns(v, "succeeded succeeded", 5)
	for _, n := range c.sorted() {
		c.avail(n, spec.AvailabilityPause)
	}
	c.must(c.stepOf(v, true))
	c.wantRuns(v, "failed succeeded succeeded", 5)
}

func TestADrainLetsAGlobalRunEnd(t *testing.T) {
	c := newCluster(t)
	nodes := c.joinAll(2)
	v := c.scheduled(func(sp *spec.ServiceSpec) { sp.Mode, sp.Replicas = spec.ModeGlobalJob, 0 })
	c.must(c.stepOf(v, true))
	c.settle()
	c.avail(nodes[1], spec.AvailabilityDrain)
	c.wantRuns(v, "running", 2)
	c.fates(completes)
	c.wantRuns(v, "succeeded", 2)
}

func TestADeadNodeHoldsUpNoGlobalRun(t *testing.T) {
	c := newCluster(t)
	nodes := c.joinAll(2)
	v := c.scheduled(func(sp *spec.ServiceSpec) { sp.Mode, sp.Replicas, sp.RestartMax = spec.ModeGlobalJob, 0, 1 })
	c.must(c.stepOf(v, true))
	c.settle()
	c.down(nodes[1])
	c.fates(completes)
	c.wantRuns(v, "failed", 2)
}

func TestARunThatItsScheduleReplacesHasFailed(t *testing.T) {
	c := newCluster(t)
	c.joinAll(1)
	v := c.scheduled()
	c.must(c.stepOf(v, true))
	c.settle()
	c.must(c.stepOf(v, true))
	c.change(v.ID, func(sp *spec.ServiceSpec) { sp.SchedulePaused = true })
	c.wantRuns(v, "running failed", 2)
}

// TestRunsNeverOverlap also expects that each run ends, whatever happens to its nodes.
func TestRunsNeverOverlap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		nodes := c.joinAll(3)
		v := c.scheduled(func(sp *spec.ServiceSpec) {
			sp.Replicas, sp.RestartMax = rapid.IntRange(0, 3).Draw(t, "replicas"), rapid.IntRange(0, 1).Draw(t, "attempts")
			if sp.Replicas == 0 {
				sp.Mode = spec.ModeGlobalJob
			}
		})
		node := func(t *rapid.T) *simNode { return nodes[rapid.IntRange(1, 2).Draw(t, "node")] }
		t.Repeat(map[string]func(*rapid.T){
			"time":   func(*rapid.T) { c.must(c.stepOf(v, true)) },
			"look":   func(*rapid.T) { c.must(c.stepOf(v, false)) },
			"round":  func(*rapid.T) { c.round() },
			"rest":   func(*rapid.T) { c.settle() },
			"deploy": func(t *rapid.T) { c.change(v.ID, env(rapid.SampledFrom([]string{"1", "2"}).Draw(t, "version"))) },
			"down":   func(t *rapid.T) { c.down(node(t)) },
			"drain":  func(t *rapid.T) { c.avail(node(t), spec.AvailabilityDrain) },
			"fate": func(t *rapid.T) {
				c.fates(rapid.SampledFrom([]func(spec.Task) spec.TaskState{runs, completes, fails}).Draw(t, "fate"))
			},
			"": func(t *rapid.T) {
				revisions := map[uint64]bool{}
				for _, task := range v.tasks {
					if task.Node != "" && !task.Status.State.Ended() {
						revisions[task.rev] = true
					}
				}
				if len(revisions) > 1 {
					t.Fatalf("two runs have tasks\n%s", c.dump())
				}
			},
		})
		c.fates(completes)
		for _, n := range nodes {
			c.back(n)
		}
		c.settle()
		c.must(c.stepOf(v, false))
		if job := ScheduledJobs(c.s)[0]; job.Busy || job.Ended {
			t.Fatalf("the run doesn't end: %+v\n%s", job.Runs, c.dump())
		}
	})
}
