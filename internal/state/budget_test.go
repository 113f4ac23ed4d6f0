package state

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
	"pgregory.net/rapid"
)

// least runs turns until nothing is left to do, and returns the fewest healthy replicas that a service had.
func (d *disks) least(service string) int {
	d.Helper()
	fewest := len(d.live(service))
	for i := 0; d.turn(); i++ {
		if fewest = min(fewest, len(d.live(service))); i > 3000 {
			d.Fatalf("no rest:\n%s%+v", d.dump(), d.s.Moves())
		}
	}
	return fewest
}

func (d *disks) wantLeast(service string, want int) {
	d.Helper()
	if got := d.least(service); got != want {
		d.Fatalf("%d replicas were left at worst, want %d\n%s", got, want, d.dump())
	}
}

func (d *disks) nodeOf(service string, slot int) *simNode {
	d.Helper()
	live := d.live(service)
	i := slices.IndexFunc(live, func(t spec.Task) bool { return t.Slot == slot })
	if i < 0 {
		d.Fatalf("slot %d doesn't run:\n%s", slot, d.dump())
	}
	return d.nodes[live[i].Node]
}

func updatePolicy(u spec.UpdateConfig) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.Update = &u }
}

func stateless(sp *spec.ServiceSpec) { sp.Task.Mounts = nil }

func TestDrainOfTwoMembersKeepsTheQuorum(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("q", 3, perSlot)
	first, second := d.nodeOf(id, 1), d.nodeOf(id, 2)
	d.avail(first, spec.AvailabilityDrain)
	d.wantLeast(id, 2)
	d.avail(first, spec.AvailabilityActive)
	crowded := d.nodeOf(id, 1)
	d.wantWarnings("has the majority of service q, with the volumes of 2 of its 3 replicas")
	d.wantText(d.s.VolumeWarnings()[0].Hint, "shoal volume move data-", d.s.nodeName(first.id))

	d.avail(crowded, spec.AvailabilityDrain)
	d.wantLeast(id, 2)
	if d.wantAll(id); len(d.live(id)) != 3 || d.spread(id)[d.s.nodeName(crowded.id)] != 0 {
		t.Fatalf("%s was drained after %s:\n%s", crowded.id, second.id, d.dump())
	}
}

func TestTwoDrainsKeepTheQuorumAndSpreadTheMembers(t *testing.T) {
	d := newDisks(t, 5)
	id := d.database("q", 3, perSlot)
	d.avail(d.nodeOf(id, 1), spec.AvailabilityDrain)
	d.avail(d.nodeOf(id, 2), spec.AvailabilityDrain)
	d.wantLeast(id, 2)
	if len(d.spread(id)) != 3 {
		t.Fatalf("members share a node:\n%s", d.dump())
	}
	d.wantWarnings()
}

func TestUpdateWaitsForAMemberThatIsDown(t *testing.T) {
	for _, action := range []string{spec.FailurePause, spec.FailureRollback, spec.FailureContinue} {
		d := newDisks(t, 3)
		id := d.database("q", 3, perSlot, updatePolicy(spec.UpdateConfig{Parallelism: 1, FailureAction: action}))
		away := d.nodeOf(id, 3)
		d.down(away)
		d.rest()
		d.change(id, env("2"))
		d.wantLeast(id, 2)
		d.wantUpdate(id, spec.UpdatePaused, "waits for replica q.3, which waits for its data: --update-parallelism 1")
		d.wantVersions(id, map[string]int{"": 2})

		d.back(away)
		d.wantLeast(id, 2)
		d.wantUpdate(id, spec.UpdateCompleted, "")
		d.wantVersions(id, map[string]int{"V=2": 3})
		d.checkReplay(len(d.log) / 2)
	}
}

func TestFixReplacesTheReplicaThatIsDown(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("q", 3, perSlot, func(sp *spec.ServiceSpec) { sp.RestartMax = 2 })
	d.broken("bad")
	d.change(id, env("bad"))
	d.wantLeast(id, 2)
	d.change(id, env("good"))
	d.wantLeast(id, 2)
	d.wantVersions(id, map[string]int{"V=good": 3})
}

func TestUpdatePausesForAReplicaThatIsNotRestarted(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("q", 3, perSlot, func(sp *spec.ServiceSpec) { sp.RestartCondition = spec.RestartNone },
		updatePolicy(spec.UpdateConfig{Parallelism: 1, Delay: time.Minute, Monitor: time.Second}))
	d.change(id, env("2"))
	for d.versions(id)["V=2"] == 0 {
		d.turn()
	}
	d.pass(10_000)
	d.fail(d.live(id)[0])
	d.wantLeast(id, 2)
	d.wantUpdate(id, spec.UpdatePaused, "early termination") // though the monitor period is over
}

func TestMoveWaitsForAMemberThatIsDown(t *testing.T) {
	d := newDisks(t, 4)
	id := d.database("q", 3, perSlot)
	other := d.database("db", 1, constrained("node.id!="+d.nodeOf(id, 3).id))
	from, away := d.nodeOf(id, 1), d.nodeOf(id, 3)
	d.move("data", from.id)
	d.rest()
	d.down(away)
	d.avail(from, spec.AvailabilityDrain)
	d.wantLeast(id, 2)
	d.wantWarnings("waits for its data", "waits for replica q.3, which waits for its data")
	d.wantText(d.s.VolumeNote(d.live(id)[0].ID), "the move waits for replica q.3")
	if _, n := d.only(other); n == from {
		t.Fatalf("the move that waits holds up another service:\n%s", d.dump())
	}
	d.back(away)
	if d.wantLeast(id, 2); d.nodeOf(id, 1) == from {
		t.Fatalf("the drain didn't go on:\n%s", d.dump())
	}
}

func TestDrainStopsReplicasInTurn(t *testing.T) {
	for parallelism, want := range map[int]int{0: 6, 1: 8, 2: 7} {
		d := newDisks(t, 3)
		id := d.database("web", 9, stateless, updatePolicy(spec.UpdateConfig{Parallelism: parallelism, Order: spec.StopFirst}))
		n := d.nodeOf(id, 1)
		d.avail(n, spec.AvailabilityDrain)
		if got := d.s.Data().Queued(n.id, d.now); len(got) != 1 || got[0].Replicas != 3 {
			t.Fatalf("queued: %+v", got)
		}
		d.wantLeast(id, want)
		if len(d.live(id)) != 9 || d.s.Data().Queued(n.id, d.now) != nil {
			t.Fatalf("the drain has not ended:\n%s", d.dump())
		}
	}
}

func TestDrainWithoutRoomKeepsReplicas(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("web", 3, stateless, func(sp *spec.ServiceSpec) { sp.MaxPerNode = 1 })
	first, second, third := d.nodeOf(id, 1), d.nodeOf(id, 2), d.nodeOf(id, 3)
	d.avail(first, spec.AvailabilityDrain)
	d.avail(second, spec.AvailabilityDrain)
	d.wantLeast(id, 3)
	d.wantQueued(second, true, "keeps running")
	d.avail(third, spec.AvailabilityDrain)
	d.wantLeast(id, 3)
}

// TestPlannedStepsKeepTheBudget mixes updates, drains, moves and rebalances with failures. No plan stops a healthy
// replica if that leaves more of them down than the parallelism, and all steps end when the nodes are back.
func TestPlannedStepsKeepTheBudget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDisks(t, 4)
		limit := rapid.IntRange(1, 2).Draw(t, "parallelism")
		policy := updatePolicy(spec.UpdateConfig{Parallelism: limit, Order: spec.StopFirst})
		services := []string{d.database("q", 3, perSlot, policy), d.database("web", 5, stateless, policy)}
		node := func(t *rapid.T) *simNode { return rapid.SampledFrom(d.sorted()[1:]).Draw(t, "node") }
		service := func(t *rapid.T) string { return rapid.SampledFrom(services).Draw(t, "service") }
		turn := func() bool {
			ops, _ := Plan(d.s, d.now)
			for _, id := range services {
				healthy := slices.DeleteFunc(d.live(id), func(t spec.Task) bool { return !d.nodes[t.Node].up })
				had := len(healthy)
				healthy = slices.DeleteFunc(healthy, func(t spec.Task) bool {
					return slices.ContainsFunc(ops, func(o ScheduleOp) bool { return o.Kind == OpStop && o.Task == t.ID })
				})
				if len(healthy) < had && len(healthy) < d.s.Desired(id)-limit {
					t.Fatalf("%v leaves %d healthy replicas:\n%s%+v", ops, len(healthy), d.dump(), d.s.Moves())
				}
			}
			return d.turn()
		}
		t.Repeat(map[string]func(*rapid.T){
			"turns": func(t *rapid.T) {
				for range rapid.IntRange(1, 12).Draw(t, "turns") {
					turn()
				}
			},
			"down":   func(t *rapid.T) { d.down(node(t)) },
			"back":   func(t *rapid.T) { d.back(node(t)) },
			"drain":  func(t *rapid.T) { d.avail(node(t), spec.AvailabilityDrain) },
			"active": func(t *rapid.T) { d.avail(node(t), spec.AvailabilityActive) },
			"move": func(t *rapid.T) {
				d.move(rapid.SampledFrom([]string{"data-1", "data-2", "data-3"}).Draw(t, "volume"), node(t).id)
			},
			"update": func(t *rapid.T) { d.change(service(t), func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) },
			"rebalance": func(t *rapid.T) {
				d.apply(Command{UpdateService: &UpdateService{Ref: services[1], Rebalance: true}})
			},
			"crash": func(t *rapid.T) {
				if live := d.live(service(t)); len(live) > 0 && d.nodes[live[0].Node].up {
					d.fail(live[0])
				}
			},
		})
		for _, n := range d.sorted() {
			d.back(n)
		}
		for i := 0; turn(); i++ {
			if i > 3000 {
				t.Fatalf("no rest:\n%s%+v", d.dump(), d.s.Moves())
			}
		}
		for _, id := range services {
			v := d.s.services[id]
			if d.wantAll(id); len(d.live(id)) != d.s.Desired(id) || v.Update.Active() || stalled(v.Update) {
				t.Fatalf("update: %+v\n%s%+v", v.Update, d.dump(), d.s.Moves())
			}
			for _, task := range d.live(id) {
				if !keeps(d.s.nodes[task.Node]) && !v.Update.Paused() {
					t.Fatalf("%s is still on a drained node:\n%s%+v", task.Name, d.dump(), d.s.Moves())
				}
			}
		}
		d.checkReplay(len(d.log) / 2)
	})
}
