package state

import (
	"maps"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// replacements are the ways in which the replicas of service db are replaced while their nodes can take them.
var replacements = map[string]func(d *disks, id string){
	"crash":  func(d *disks, id string) { d.fail(d.live(id)[0]) },
	"stop":   func(d *disks, id string) { d.must(Command{StopTask: &StopTask{Ref: d.live(id)[0].ID}}) },
	"update": func(d *disks, id string) { d.change(id, env("2")) },
	"force":  func(d *disks, id string) { d.change(id, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) },
	"rollback": func(d *disks, id string) {
		d.change(id, env("2"))
		d.rest()
		d.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	},
	"start-first with a port": func(d *disks, id string) {
		d.change(id, func(sp *spec.ServiceSpec) {
			sp.Update, sp.MaxPerNode = &spec.UpdateConfig{Order: spec.StartFirst, Overlap: true}, 1
			sp.ForceUpdate++
		})
	},
	"scale to 0": func(d *disks, id string) {
		n := d.s.services[id].Spec.Replicas
		d.scale(id, 0)
		d.rest()
		d.scale(id, n)
	},
	"remove and create": func(d *disks, id string) {
		sp := d.s.services[id].Spec
		d.must(Command{RemoveService: &RemoveService{Ref: id}})
		d.rest()
		d.service(sp)
	},
}

func TestReplicaReturnsToItsVolume(t *testing.T) {
	kinds := map[string]struct {
		replicas int
		change   func(*spec.ServiceSpec)
	}{
		"one": {1, onMissing("")}, "empty": {1, onMissing(spec.MissingVolumeEmpty)}, "per slot": {2, perSlot},
		"a copy on each node": {2, onMissing(spec.MissingVolumeEmpty)},
	}
	for kind, k := range kinds {
		for how, replace := range replacements {
			t.Run(kind+"/"+how, func(t *testing.T) {
				d := newDisks(t, 3)
				d.strict = false
				id := d.database("db", k.replicas, k.change)
				nodes := func() map[int]string {
					out := map[int]string{}
					for _, task := range d.live(d.s.svcNames["db"]) {
						out[task.Slot] = task.Node
					}
					return out
				}
				before, first := nodes(), d.live(id)[0]
				for _, node := range slices.Sorted(maps.Values(before)) {
					d.crowd(d.nodes[node])
				}
				replace(d, id)
				d.rest()
				if after := nodes(); !maps.Equal(before, after) || d.live(d.s.svcNames["db"])[0].ID == first.ID {
					t.Fatalf("the replicas were on %v, and are on %v:\n%s", before, after, d.dump())
				}
				d.wantWarnings()
				d.checkReplay(len(d.log) / 2)
			})
		}
	}
}

// TestReplicaReturnsUntracked covers what the ledger doesn't have: clusters with older managers, and directories.
func TestReplicaReturnsUntracked(t *testing.T) {
	bind := func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = []spec.Mount{{Type: spec.MountBind, Source: "/srv/pg", Target: "/data"}}
	}
	for d, change := range map[*disks]func(*spec.ServiceSpec){oldDisks(t, 3): env("1"), newDisks(t, 3): bind} {
		id := d.database("db", 1, change)
		_, home := d.only(id)
		d.crowd(home)
		for _, how := range []string{"crash", "update"} {
			replacements[how](d, id)
			d.rest()
			if _, n := d.only(id); n != home {
				t.Errorf("level %d, %s: the replica has left its node", d.s.level, how)
			}
		}
	}
}

func TestReplicaWaitsForItsData(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("db", 1)
	_, home := d.only(id)
	name := d.s.nodeName(home.id)
	d.down(home)
	d.rest()
	d.wantText(d.waiting(id), "volume data is on "+name+", which is down", "bring "+name+" back", "volume rm --give-up --node "+name+" data")
	d.wantWarnings("waits: replica db.1 waits for its data: volume data is on " + name + ", which is down")
	d.back(home)
	d.rest()
	task, _ := d.only(id)

	d.avail(home, spec.AvailabilityPause)
	d.fail(task)
	d.rest()
	d.wantText(d.waiting(id), "which is paused", "shoal volume move data NODE")
	d.avail(home, spec.AvailabilityActive)
	d.rest()

	// A new constraint leaves the replica running, and a move completes the update.
	d.change(id, constrained("node.name!="+name))
	d.rest()
	task, _ = d.only(id)
	d.wantText(d.s.VolumeNote(task.ID), "which doesn't meet constraint node.name!="+name, "data")
	d.wantText(d.s.services[id].Update.Message, "update paused", "shoal volume move data NODE")
	if r := d.move("data", "n3"); r.Err != nil {
		t.Fatal(r.Err)
	}
	d.rest()
	if _, n := d.only(id); n != d.named("n3") || d.s.services[id].Update.State != spec.UpdateCompleted {
		t.Fatalf("%+v\n%s", d.s.services[id].Update, d.dump())
	}
	d.wantAll(id)
	d.wantWarnings()
	d.checkReplay(len(d.log) / 2)
}

func TestRemovedNodeHadTheData(t *testing.T) {
	d := newDisks(t, 3)
	d.crowd(d.named("n1"))
	id := d.database("db", 1)
	_, home := d.only(id)
	name := d.s.nodeName(home.id)
	remove := func(n *simNode) {
		d.down(n)
		d.must(Command{RemoveNode: &RemoveNode{Ref: n.id}})
		delete(d.nodes, n.id)
		d.rest()
		d.wantText(d.waiting(id), "volume data is on "+name+", which was removed from the cluster")
	}
	remove(home)
	again := d.join(name)
	d.rows[again.id] = d.rows[home.id]
	d.containersOn()
	d.rest()
	if _, n := d.only(id); n != again {
		t.Fatalf("the replica isn't on the node that has joined again:\n%s", d.dump())
	}
	d.wantAll(id)

	remove(again)
	d.change(id, onMissing(spec.MissingVolumeEmpty))
	d.rest()
	task, n := d.only(id)
	d.wantText(d.s.VolumeNote(task.ID), "started on a new copy of volume data: the newer data is on "+name)
	d.wantCopies("data", n)
	d.wantWarnings()
	d.checkReplay(len(d.log) / 2)
}

func TestFailoverIsNeverSilent(t *testing.T) {
	d := newDisks(t, 2)
	id := d.database("db", 1, onMissing(spec.MissingVolumeEmpty))
	n1, n2 := d.named("n1"), d.named("n2")
	d.down(n1)
	d.rest()
	task, _ := d.only(id)
	d.wantText(d.s.VolumeNote(task.ID), "started on a new copy of volume data: the newer data is on n1")
	d.back(n1)
	d.fail(task)
	d.rest()
	task, n := d.only(id)
	if n != n2 {
		t.Fatal("the replica has left the data that it wrote last")
	}
	d.wantText(d.s.VolumeNote(task.ID), "without the newer data of volume data that is on n1")
	d.wantWarnings("diverged: service db runs on the copy of volume data on n2, without the newer data that it left on n1")

	d.avail(n2, spec.AvailabilityDrain)
	d.rest()
	d.wantWarnings("on n1, without the newer data that it left on n2")
	if got := d.diverged(); len(got) != 2 || got[1] != "started on an older copy of volume data: the newer data is on n2" {
		t.Errorf("events: %q", got)
	}
	delete(d.rows[n2.id], "data")
	d.rest()
	d.wantWarnings()
	if task, _ = d.only(id); d.s.VolumeNote(task.ID) != "" {
		t.Errorf("note after the other copy was removed: %s", d.s.VolumeNote(task.ID))
	}
}

func TestNodeHasLostTheVolume(t *testing.T) {
	d := newDisks(t, 2)
	task, n := d.only(d.database("db", 1))
	for created, want := range []string{"", "started on a new copy of volume data: n1 had lost the one with its data"} {
		d.must(Command{ReportVolumes: &ReportVolumes{Node: n.id, Index: d.s.Index(), Found: []FoundVolume{{Name: "data", Created: int64(created + 1)}}}})
		if got := d.s.VolumeNote(task.ID); got != want {
			t.Errorf("note %q, want %q", got, want)
		}
	}
}

func TestCacheFailsOver(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("web", 2, onMissing(spec.MissingVolumeEmpty))
	d.down(d.nodes[d.live(id)[0].Node])
	d.rest()
	if len(d.live(id)) != 2 || len(d.diverged()) != 1 {
		t.Fatalf("events %q\n%s", d.diverged(), d.dump())
	}
	d.wantWarnings("diverged: service web")
}

func TestVolumeOfAnotherFileSystemFailsOver(t *testing.T) {
	d := newDisks(t, 2)
	for _, n := range d.sorted() {
		d.must(Command{ReportVolumes: &ReportVolumes{Node: n.id, Found: []FoundVolume{{Name: "data", Mounted: true}}}})
	}
	sp := svcSpec("db", 1)
	database(&sp)
	id := d.service(sp).ID
	d.settle()
	_, home := d.only(id)
	d.down(home)
	d.settle()
	if task, _ := d.only(id); d.s.VolumeNote(task.ID) != "" {
		t.Error(d.s.VolumeNote(task.ID))
	}
	d.wantWarnings()
}

func TestUpgradeEndsFailoverWithoutData(t *testing.T) {
	d := oldDisks(t, 3)
	id := d.database("db", 1)
	d.raise()
	d.rest()
	d.wantWarnings()
	_, home := d.only(id)
	d.down(home)
	d.rest()
	d.wantText(d.waiting(id), "volume data is on")
	d.checkReplay(len(d.log) / 2)
}

func TestFirstReplicaFindsItsVolume(t *testing.T) {
	d := newDisks(t, 3)
	n2 := d.named("n2")
	d.rows[d.named("n1").id]["data"], d.rows[n2.id]["data"] = nil, []int{1} // created, and restored from a backup
	d.crowd(n2)
	d.down(n2)
	id := d.database("db", 1)
	d.wantText(d.waiting(id), "volume data is on n2")
	d.back(n2)
	d.rest()
	// A second service with the volume runs beside the first, unless it may have a copy of its own.
	for _, service := range []string{id, d.database("cron", 1, otherProgram)} {
		if _, n := d.only(service); n != n2 {
			t.Fatalf("a replica isn't on n2:\n%s", d.dump())
		}
	}
	task, _ := d.only(d.database("other", 1, constrained("node.name==n3"), onMissing(spec.MissingVolumeEmpty)))
	d.wantText(d.s.VolumeNote(task.ID), "another service uses the copy on n2")
	d.wantWarnings()
}

func TestServicesOfOneVolumeStartTogether(t *testing.T) {
	d := newDisks(t, 3)
	sp := svcSpec("a", 1)
	database(&sp)
	a := d.service(sp).ID
	b := d.database("b", 1)
	if d.live(a)[0].Node != d.live(b)[0].Node {
		t.Fatalf("two copies:\n%s", d.dump())
	}
}

func TestScalingKeepsTheData(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("db", 3, perSlot)
	d.crowd(d.nodes[d.live(id)[0].Node])
	d.scale(id, 2)
	d.rest()
	if live := d.live(id); len(live) != 2 || live[1].Slot != 2 {
		t.Fatalf("another slot than the last was removed:\n%s", d.dump())
	}
}

func TestRebalanceWithVolumes(t *testing.T) {
	d := newDisks(t, 2)
	d.down(d.named("n2"))
	db, wiki := d.database("db", 2, perSlot), d.database("wiki", 2, func(sp *spec.ServiceSpec) { sp.Task.Mounts[0].Source = "pages" })
	web := d.database("web", 2, onMissing(spec.MissingVolumeEmpty))
	d.back(d.named("n2"))
	d.wantText(d.s.Unmoved(wiki), "stay with their data")
	wantErr(t, d.apply(Command{UpdateService: &UpdateService{Ref: db, Rebalance: true}}).Err, ErrInvalid, "shoal volume move")
	d.must(Command{UpdateService: &UpdateService{Ref: web, Rebalance: true}})
	d.rest()
	if got := d.spread(web); got["n2"] != 1 || len(d.diverged()) != 1 {
		t.Errorf("replicas by node: %v, events: %q", got, d.diverged())
	}
}

// TestOldListRemovesNothing sends a list that was made before a replica created its volume.
func TestOldListRemovesNothing(t *testing.T) {
	d := newDisks(t, 2)
	listed := d.s.Index()
	id := d.database("db", 1)
	_, home := d.only(id)
	d.scale(id, 0)
	d.rest()
	d.must(Command{ReportVolumes: &ReportVolumes{Node: home.id, Index: listed, Gone: []string{"data"}}})
	d.wantCopies("data", home)
}

// A job's runs take turns on the node of their data, however few of them a node may have.
func TestJobRunsTakeTurnsAtTheirData(t *testing.T) {
	for name, use := range map[string]func(*spec.ServiceSpec){"reads": readOnly, "writes": otherProgram} {
		t.Run(name, func(t *testing.T) {
			d := newDisks(t, 3)
			db := d.database("db", 1)
			home := d.live(db)[0].Node
			d.scale(db, 0)
			d.rest()
			job := d.database("dump", 3, asJob, use, func(sp *spec.ServiceSpec) { sp.MaxPerNode = 2 })
			placed := slices.DeleteFunc(d.live(job), func(run spec.Task) bool { return run.Node == "" })
			away := slices.ContainsFunc(placed, func(run spec.Task) bool { return run.Node != home })
			if len(placed) != 2 || away {
				t.Fatalf("want two runs on %s:\n%s", home, d.dump())
			}
		})
	}
}
