package state

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// wantQueued compares what a drain has left with whether that is stalled, and a part of its text.
func (d *disks) wantQueued(n *simNode, stalled bool, text string) {
	d.Helper()
	got := d.s.Data().Queued(n.id, d.now)
	if len(got) != 1 || got[0].Wait.Stalled != stalled {
		d.Fatalf("the drain has left %+v\n%s", got, d.dump())
	}
	d.wantText(got[0].Wait.Text, text)
}

// onFirstNode creates services with their replicas on the first node, and returns their IDs and the nodes.
func (d *disks) onFirstNode(names []string, replicas int, edits ...func(*spec.ServiceSpec)) (ids []string, nodes []*simNode) {
	nodes = d.sorted()
	for _, n := range nodes[1:] {
		d.avail(n, spec.AvailabilityPause)
	}
	for _, name := range names {
		ids = append(ids, d.database(name, replicas, edits...))
	}
	for _, n := range nodes[1:] {
		d.avail(n, spec.AvailabilityActive)
	}
	return ids, nodes
}

func TestTwoReplicasDontStopForOnePlace(t *testing.T) {
	d := newDisks(t, 2)
	for i, n := range d.sorted() {
		x := d.s.nodes[n.id].Node
		x.Memory = int64(2-i) << 30
		d.must(Command{UpsertNode: &UpsertNode{Node: x}})
	}
	ids, nodes := d.onFirstNode([]string{"a", "b"}, 1, stateless, func(sp *spec.ServiceSpec) {
		sp.Task.Image, sp.Task.Resources.ReserveMemory = workerImage, 1<<30
	})
	d.avail(nodes[0], spec.AvailabilityDrain)
	d.rest()
	if len(d.live(ids[0]))+len(d.live(ids[1])) != 2 {
		t.Fatalf("a service is down:\n%s", d.dump())
	}
	d.wantQueued(nodes[0], true, "too little unreserved memory")
}

func TestADrainObeysTheUpdateDelay(t *testing.T) {
	delay := updatePolicy(spec.UpdateConfig{Parallelism: 1, Delay: time.Minute})
	for name, data := range map[string]func(*spec.ServiceSpec){"stateless": stateless, "with volumes": perSlot} {
		d := newDisks(t, 2)
		ids, nodes := d.onFirstNode([]string{"q"}, 3, data, delay)
		d.avail(nodes[0], spec.AvailabilityDrain)
		d.rest()
		var starts []int64
		for _, task := range d.s.services[ids[0]].tasks {
			if task.Node == nodes[1].id {
				starts = append(starts, task.started)
			}
		}
		slices.Sort(starts)
		if len(starts) != 3 || min(starts[1]-starts[0], starts[2]-starts[1]) < time.Minute.Milliseconds() {
			t.Errorf("%s: the successors started at %v\n%s", name, starts, d.dump())
		}
	}
}

func TestADrainKeepsTheOldVersionOfAPausedUpdate(t *testing.T) {
	d := newDisks(t, 2)
	ids, nodes := d.onFirstNode([]string{"web"}, 1, stateless, updatePolicy(spec.UpdateConfig{Parallelism: 1, Order: spec.StopFirst}))
	d.change(ids[0], func(sp *spec.ServiceSpec) { sp.Task.Image = "no-such" })
	for range 5 {
		d.plan()
		for _, n := range nodes {
			for _, f := range d.s.Data().Fetches(n.id) {
				d.must(Command{ReportImage: &ReportImage{Node: n.id, Task: f.Task, Failure: "not found", Now: d.now}})
			}
		}
	}
	d.wantUpdate(ids[0], spec.UpdatePaused, "not found")
	d.avail(nodes[0], spec.AvailabilityDrain)
	d.wantLeast(ids[0], 1)
	d.wantQueued(nodes[0], true, "paused update")
}

func TestADrainFailsIfAStoppedReplicaHasNoSuccessor(t *testing.T) {
	d := newDisks(t, 2)
	_, nodes := d.onFirstNode([]string{"web"}, 1, stateless, func(sp *spec.ServiceSpec) { sp.Task.Image, sp.RestartMax = workerImage, 1 })
	nodes[1].fate = fails
	d.avail(nodes[0], spec.AvailabilityDrain)
	d.rest()
	d.wantQueued(nodes[0], true, "has stopped: its successor has failed")
}
