package play

import (
	"maps"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// checkRest checks that the machines run what the managers have stored (promises 3 and 4).
func (t *turn) checkRest() {
	t.checkAddresses()
	for name, n := range t.now.nodes {
		if on := name != t.off; on != (n.Status == "ready") || on && (n.Voter != (n.Role == "manager") || !n.Containers) {
			t.report("3/node-state", name, nil, "it is %s, voter: %t", n.Status, n.Voter)
		}
	}
	for _, m := range t.now.moves {
		waits := t.now.anyService(func(v service) bool { return v.short() && strings.Contains(m.GetWaitsFor(), v.GetSpec().GetName()) })
		if !waits || !m.GetStalled() {
			t.report("3/move-hangs", m.Volumes[0], nil, "%s: %s%s", m.Phase, m.Message, m.GetWaitsFor())
		}
	}
	for _, p := range t.now.programs {
		if t.now.services[p.service].Service == nil {
			t.report("3/not-removed", p.service, nil, "%s still runs", p)
		}
	}
	for name, v := range t.now.services {
		want := versionOf(v.Spec)
		if gone := strings.HasPrefix(want.image, "sha256:") && !t.now.images[want.image]; gone && v.short() && t.off == "" {
			t.report("4/image-gone", name, facts{"retagged": t.done["image load"] || t.done["image tag"], "pruned": t.done["image prune"]}, "no node has its image %s", v.Spec.Task.Container.Image)
		}
		// Replicas that backends replace go on until one of those is up.
		replaced := v.GetOutside().GetKeepsReplicas() && len(t.serversUp(v)) == 0
		if v.updating() && t.now.images[want.image] && len(v.pending()) == 0 && !replaced {
			t.report("3/update-hangs", name, nil, "%s", v.UpdateStatus.Message)
		}
		for _, p := range v.programs {
			if !slices.ContainsFunc(v.tasks, func(task *shoalv1.Task) bool { return task.Id == p.task }) {
				t.report("3/not-removed", name, nil, "%s runs without a task", p)
			}
		}
		if !replaced {
			t.checkReplicas(name, v)
		}
	}
}

func (t *turn) checkReplicas(name string, v service) {
	slots, canaries := map[int32]bool{}, 0
	hopeless := t.now.hopeless(v)
	for _, task := range v.tasks {
		want := versionOf(v.Spec)
		if task.Canary {
			want = versionOf(v.canary().GetSpec())
			canaries++
		} else {
			slots[task.Slot] = true
		}
		runs := where(v.healthy(), func(p program) bool { return p.task == task.Id })
		switch state := task.Status.State; {
		case state == spec.TaskPending.String() && t.mayWait(v, task.Slot):
		case task.GetStatus().GetCause().GetCode() == cause.WaitsForTurn && (v.short() || v.paused()):
		case hopeless && state != spec.TaskRunning.String() && len(runs) == 0 && versionOf(&shoalv1.ServiceSpec{Task: task.Spec}).release == want.release:
		case v.role() == plan.Job:
			t.report("3/job-hangs", name, facts{state: true}, "%s is %s: %s", task.Name, state, task.Status.Message)
		case state != spec.TaskRunning.String() || task.Desired != spec.DesiredRunning || len(runs) != 1:
			t.report("3/replica-missing", name, facts{state: true}, "%s is %s: %s", task.Name, state, task.Status.Message)
		case v.paused() || hopeless || len(v.pending()) > 0: // old replicas stay
		case runs[0].release != want.release, t.builds[want.image] != "" && runs[0].build != t.builds[want.image]:
			t.report("3/old-version", name, nil, "%s runs %s of %s, want %+v", runs[0], runs[0].release, runs[0].build, want)
		case t.now.nodes[runs[0].node].GetAvailability() == "drain" && v.role() == plan.Stateless:
			t.report("3/not-drained", name, nil, "%s still runs", runs[0])
		}
	}
	wantCanaries := 0
	if c := v.canary(); c != nil && v.replicas() > 0 {
		wantCanaries = max(1, (v.replicas()*int(c.Target)+99)/100)
	}
	if !hopeless && (len(slots) != v.replicas() || canaries < wantCanaries || len(v.programs) > v.replicas()+wantCanaries) {
		t.report("3/replica-count", name, nil, "it has the slots %v, %d canaries and %d programs, want %d and %d canaries",
			slices.Sorted(maps.Keys(slots)), canaries, len(v.programs), v.replicas(), wantCanaries)
	}
}

// mayWait reports whether a replica has a reason to wait for a node.
func (t *turn) mayWait(v service, slot int32) bool {
	volume := v.volume(slot)
	for c := range t.now.copies {
		if c.volume == volume && !t.now.takes(c.node, v) {
			return true
		}
	}
	return !t.now.anyNode(func(node string) bool { return t.now.takes(node, v) }) || t.unplugged[volume]
}
