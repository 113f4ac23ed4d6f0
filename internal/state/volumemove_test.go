package state

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func TestMoveTakesAllVolumesOfAReplica(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("db", 1, func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = append(sp.Task.Mounts, spec.Mount{Type: spec.MountVolume, Source: "wal", Target: "/wal"})
	})
	reader := d.database("backup", 1, func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = []spec.Mount{{Type: spec.MountVolume, Source: "wal", Target: "/wal", ReadOnly: true}}
	})
	n1, n3 := d.named("n1"), d.named("n3")
	if r := d.move("data", "n3"); r.Err != nil || !slices.Equal(r.Move.Volumes, []string{"data", "wal"}) {
		t.Fatalf("%+v", r)
	}
	n3.frozen = true
	d.until(spec.MoveStarting)
	d.rest()
	if _, has := d.rows[n1.id]["data"]; !has || d.lastMove().Phase != spec.MoveStarting {
		t.Fatal("the old copy was removed before the new replica ran")
	}
	n3.frozen = false
	d.rest()
	for _, service := range []string{id, reader} {
		if _, n := d.only(service); n != n3 {
			t.Fatalf("a replica isn't on n3:\n%s", d.dump())
		}
	}
	d.wantAll(id)
	d.wantCopies("data", n3)
	d.wantCopies("wal", n3)
	d.wantWarnings()
	if r := d.move("data", "n3"); r.Err != nil || r.Move.Phase != spec.MoveDone {
		t.Errorf("a move to the volume's own node: %+v", r)
	}
	d.checkReplay(len(d.log)/2, len(d.log)-10)
}

func TestMoveIsRefused(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("db", 1, constrained("node.name!=n2"))
	wantErr(t, d.move("nothing", "n2").Err, ErrNotFound, "no such volume")
	wantErr(t, d.move("data", "n2").Err, ErrInUse, "service db can't run on n2, which doesn't meet constraint node.name!=n2")
	n3 := d.named("n3")
	d.rows[n3.id]["data"] = []int{7}
	d.rest()
	d.wantWarnings("unused: service db uses volume data on n1, and n3 has")
	wantErr(t, d.move("data", "n3").Err, ErrInUse, "shoal volume rm --node n3 data")
	delete(d.rows[n3.id], "data")
	d.must(Command{CreateTask: &CreateTask{ID: d.id("task"), Name: "psql", Node: "n1", Spec: d.s.services[id].Spec.Task}})
	d.rest()
	wantErr(t, d.move("data", "n3").Err, ErrInUse, "task psql uses the data on n1")
}

func TestDrainMovesVolumes(t *testing.T) {
	d := newDisks(t, 3)
	n1, n2, n3 := d.named("n1"), d.named("n2"), d.named("n3")
	id := d.database("db", 1)
	first, _ := d.only(id)
	d.avail(n2, spec.AvailabilityPause)
	d.full[n3.id] = true
	d.avail(n1, spec.AvailabilityDrain)
	d.rest()
	if task, _ := d.only(id); task.ID != first.ID {
		t.Fatalf("the replica was stopped although no node has room:\n%s", d.dump())
	}
	d.wantWarnings("stays: replica db.1 keeps running on n1, because volume data can't move: the move to n3 failed: no space left")
	d.avail(n3, spec.AvailabilityPause)
	d.fail(first)
	d.rest()
	task, _ := d.only(id)
	d.wantText(d.s.VolumeNote(task.ID), "keeps running on n1", "no other node has room: n2 is paused; n3 is paused")

	d.avail(n2, spec.AvailabilityActive)
	d.rest()
	d.rest()
	if _, n := d.only(id); n != n2 {
		t.Fatalf("the replica isn't on n2:\n%s", d.dump())
	}
	d.wantAll(id)
	d.wantCopies("data", n2)
	d.checkReplay(len(d.log) / 2)
}

func TestDrainMovesAReplicaThatWaitsForItsRestart(t *testing.T) {
	d := newDisks(t, 2)
	id := d.database("db", 1, func(sp *spec.ServiceSpec) { sp.RestartDelay = time.Minute })
	task, _ := d.only(id)
	d.fail(task)
	d.plan()
	d.avail(d.named("n1"), spec.AvailabilityDrain)
	if drained, err := d.s.DrainOf("n1"); err != nil || len(drained) != 1 || drained[0].Outcome != spec.DrainMoves {
		t.Fatalf("%+v, %v", drained, err)
	}
	if d.plan(); d.lastMove().Phase != spec.MoveCopying {
		t.Fatalf("no move has begun:\n%s", d.dump())
	}
	d.rest()
	d.wantAll(id)
	d.wantCopies("data", d.named("n2"))
}

func TestDrainOutcomes(t *testing.T) {
	d := newDisks(t, 2)
	d.avail(d.named("n2"), spec.AvailabilityPause)
	volume := func(name string) func(*spec.ServiceSpec) {
		return func(sp *spec.ServiceSpec) {
			sp.Task.Mounts = []spec.Mount{{Type: spec.MountVolume, Source: name, Target: "/d"}}
		}
	}
	moves := d.database("db", 1)
	leaves := d.database("cache", 1, volume("cache"), onMissing(spec.MissingVolumeEmpty))
	stays := d.database("pinned", 1, volume("pinned"), constrained("node.name==n1"))
	d.avail(d.named("n2"), spec.AvailabilityActive)
	drained, err := d.s.DrainOf("n1")
	var got []string
	for _, x := range drained {
		got = append(got, x.Outcome)
	}
	if want := []string{spec.DrainMoves, spec.DrainLeaves, spec.DrainStays}; err != nil || !slices.Equal(got, want) {
		t.Fatalf("%+v, %v", drained, err)
	}
	d.avail(d.named("n1"), spec.AvailabilityDrain)
	d.rest()
	d.wantAll(moves)
	if d.spread(moves)["n2"] != 1 || d.spread(leaves)["n2"] != 1 || len(d.s.Moves()) != 1 {
		t.Fatalf("%s%+v", d.dump(), d.s.Moves())
	}
	d.wantText(d.waiting(stays), "volume pinned is on n1, which is drained")
	d.wantLeast(stays, 1)
}

func TestMoveSurvivesDeaths(t *testing.T) {
	for _, phase := range []string{spec.MoveCopying, spec.MoveStopping, spec.MoveFinishing, spec.MoveStarting, spec.MoveRemoving} {
		for _, victim := range []string{"n1", "n2"} {
			t.Run(phase+"/"+victim, func(t *testing.T) {
				d := movedUntil(t, phase)
				id := d.s.svcNames["db"]
				d.down(d.named(victim))
				d.rest()
				d.wantAll(id)
				d.back(d.named(victim))
				d.rest()
				_, n := d.only(id)
				d.wantAll(id)
				d.wantCopies("data", n)
				d.wantWarnings()
			})
		}
	}
}

func TestMoveWhoseReplicaFails(t *testing.T) {
	d := newDisks(t, 2)
	id := d.database("db", 1)
	n1, n2 := d.named("n1"), d.named("n2")

	// The target can't create the container: the replica returns to the source.
	n2.frozen = true
	d.must(Command{MoveVolume: &MoveVolume{ID: d.id("move"), Name: "data", To: "n2"}})
	d.rest()
	rejected := spec.TaskStatus{State: spec.TaskRejected, Message: "no such image", Released: true,
		Cause: cause.New(cause.NoImage, cause.Detail, "no such image")}
	task := d.s.Tasks(TaskFilter{Node: n2.id})[0]
	d.must(Command{ReportTasks: &ReportTasks{Node: n2.id, Now: d.now, Tasks: map[string]spec.TaskStatus{task.ID: rejected}}})
	n2.frozen = false
	d.rest()
	d.wantText(d.lastMove().Phase+": "+d.lastMove().Message, "failed: task", "no such image")
	d.wantAll(id)
	d.wantCopies("data", n1)

	// The program starts and crashes: it may have written, so both copies stay.
	n2.fate = func(spec.Task) spec.TaskState { return spec.TaskFailed }
	d.must(Command{MoveVolume: &MoveVolume{ID: d.id("move"), Name: "data", To: "n2"}})
	d.until(spec.MoveDone)
	n2.fate = nil
	d.rest()
	d.wantText(d.lastMove().Message, "its old copy was kept")
	d.wantAll(id)
	d.wantCopies("data", n1, n2)
	d.wantWarnings("unused: service db uses volume data on n2, and n1 has")
}

func TestRecoveryRemovesNoCopy(t *testing.T) {
	d := newDisks(t, 2)
	d.database("db", 1)
	d.must(Command{MoveVolume: &MoveVolume{ID: d.id("move"), Name: "data", To: "n2"}})
	d.until(spec.MoveStopping)
	d.idle = true
	d.until(spec.MoveFinishing)
	if _, err := d.s.Recover(d.s.nodes[d.named("n1").id].Node, time.Now(), 0); err != nil {
		t.Fatal(err)
	}
	if m := d.lastMove(); m.Phase != spec.MoveFailed || m.Leftover != "" {
		t.Errorf("%+v", m)
	}
}

// TestNoRowIsLost replaces, drains and moves databases at random, while nodes die and disks fill up.
func TestNoRowIsLost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDisks(t, 3)
		services := []string{d.database("db", 1), d.database("ring", 2, perSlot)}
		node := func(t *rapid.T) *simNode { return rapid.SampledFrom(d.sorted()).Draw(t, "node") }
		service := func(t *rapid.T) string { return rapid.SampledFrom(services).Draw(t, "service") }
		volume := rapid.SampledFrom([]string{"data", "data-1", "data-2"})
		t.Repeat(map[string]func(*rapid.T){
			"turns": func(t *rapid.T) {
				for range rapid.IntRange(1, 8).Draw(t, "turns") {
					d.turn()
				}
			},
			"down": func(t *rapid.T) { d.down(node(t)) },
			"back": func(t *rapid.T) { d.back(node(t)) },
			"full": func(t *rapid.T) { d.full[node(t).id] = rapid.Bool().Draw(t, "full") },
			"availability": func(t *rapid.T) {
				d.avail(node(t), rapid.SampledFrom([]string{"active", "active", "drain", "pause"}).Draw(t, "availability"))
			},
			"move": func(t *rapid.T) { d.move(volume.Draw(t, "volume"), node(t).id) },
			"cancel": func(t *rapid.T) {
				d.apply(Command{MoveVolume: &MoveVolume{Name: volume.Draw(t, "volume"), Cancel: true}})
			},
			"update": func(t *rapid.T) { d.change(service(t), func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) },
			"scale":  func(t *rapid.T) { d.scale(services[0], rapid.IntRange(0, 1).Draw(t, "replicas")) },
			"crash": func(t *rapid.T) {
				if live := d.live(service(t)); len(live) > 0 && d.nodes[live[0].Node].up {
					d.fail(live[0])
				}
			},
			"": func(*rapid.T) {
				for _, id := range services {
					d.wantAll(id)
				}
				d.s.VolumeWarnings()
			},
		})
		clear(d.full)
		for _, n := range d.sorted() {
			d.back(n)
			d.avail(n, spec.AvailabilityActive)
		}
		d.scale(services[0], 1)
		d.rest()
		for _, id := range services {
			if d.wantAll(id); len(d.live(id)) != d.s.Desired(id) {
				t.Fatalf("not all replicas run:\n%s%+v", d.dump(), d.s.Moves())
			}
		}
		_, n := d.only(services[0])
		// A move keeps its old copy if the target is closed while the replica, which may have written, is replaced.
		if !slices.ContainsFunc(d.s.Moves(), func(m spec.VolumeMove) bool { return m.Phase == spec.MoveDone && m.Message != "" }) {
			d.wantCopies("data", n)
			d.wantWarnings()
		}
		d.checkReplay(len(d.log) / 2)
	})
}

func TestDrainMovesOneVolumeAtATime(t *testing.T) {
	d := newDisks(t, 2)
	d.avail(d.named("n2"), spec.AvailabilityPause)
	id := d.database("ring", 3, perSlot)
	d.avail(d.named("n2"), spec.AvailabilityActive)
	d.avail(d.named("n1"), spec.AvailabilityDrain)
	for i := 0; d.turn() && i < 300; i++ {
		copying := slices.DeleteFunc(d.s.Moves(), func(m spec.VolumeMove) bool { return !m.Active() || m.Phase == spec.MoveStarting })
		if len(copying) > 1 {
			t.Fatalf("%+v", copying)
		}
	}
	if d.wantAll(id); d.spread(id)["n2"] != 3 {
		t.Errorf("the replicas aren't on n2:\n%s", d.dump())
	}
}
