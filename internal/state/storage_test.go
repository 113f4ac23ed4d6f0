package state

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
	"pgregory.net/rapid"
)

func binding(source string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = []spec.Mount{{Type: spec.MountBind, Source: source, Target: "/data"}}
	}
}

// tell reports the mounts of a service's running replicas, as their nodes would.
func (d *disks) tell(service string, found func(spec.Task) []spec.Storage) {
	d.Helper()
	for _, t := range d.live(service) {
		d.must(Command{ReportTasks: &ReportTasks{Node: t.Node, Now: d.now, Storage: map[string][]spec.Storage{t.ID: found(t)}}})
	}
	d.rest()
}

func ofKind(kind string) func(spec.Task) []spec.Storage {
	return func(spec.Task) []spec.Storage { return []spec.Storage{{Path: "/data", Kind: kind}} }
}

// imageVolume is what a node finds of an image with VOLUME /db.
func imageVolume(t spec.Task) []spec.Storage {
	if len(t.Inherited) > 0 || !t.KeepsVolumes {
		return t.Inherited
	}
	return []spec.Storage{{Path: "/db", Volume: spec.Mount{Target: "/db"}.VolumeName(t.ID)}}
}

func TestReplicaReturnsToItsDirectory(t *testing.T) {
	for how, replace := range replacements {
		t.Run(how, func(t *testing.T) {
			d := newDisks(t, 3)
			id := d.database("db", 1, binding("/srv/db"))
			_, home := d.only(id)
			d.crowd(home)
			replace(d, id)
			d.rest()
			d.wantOn(d.s.svcNames["db"], home)
			d.down(home)
			d.rest()
			d.wantText(d.waiting(d.s.svcNames["db"]), "directory /srv/db is on")
			d.checkReplay(len(d.log) / 2)
		})
	}
}

func TestHostTaskReturnsToItsNode(t *testing.T) {
	for _, how := range []string{"crash", "stop", "update", "force", "rollback"} {
		t.Run(how, func(t *testing.T) {
			d := newDisks(t, 3)
			id := d.database("db", 1, func(sp *spec.ServiceSpec) {
				sp.Task.Image, sp.Task.Mounts, sp.Task.Command = "", nil, []string{"postgres"}
			})
			_, home := d.only(id)
			d.crowd(home)
			replacements[how](d, id)
			d.rest()
			d.wantOn(id, home)
		})
	}
}

func TestKindOfADirectoryDecides(t *testing.T) {
	for kind, want := range map[string]string{spec.StorageLocal: spec.WaitsForData, spec.StorageShared: "may still write", spec.StorageNone: ""} {
		d := newDisks(t, 2)
		id := d.database("db", 1, binding("/srv/db"))
		d.tell(id, ofKind(kind))
		_, home := d.only(id)
		d.down(home)
		d.rest()
		if want == "" {
			d.wantOn(id, d.another(home))
		} else {
			d.wantText(d.waiting(id), want)
		}
		if known := d.s.volumes.byName["/srv/db"] != nil; known != (kind == spec.StorageLocal) {
			t.Errorf("%s: in the ledger: %t", kind, known)
		}
		d.checkReplay(len(d.log) / 2)
	}
}

func TestSuccessorInheritsUnnamedVolumes(t *testing.T) {
	for how, replace := range replacements {
		if how == "remove and create" {
			continue
		}
		t.Run(how, func(t *testing.T) {
			d := newDisks(t, 3)
			id := d.database("db", 1, stateless)
			d.tell(id, imageVolume)
			first, home := d.only(id)
			d.crowd(home)
			replace(d, id)
			d.rest()
			if next, n := d.only(id); n != home || next.ID == first.ID || !slices.Equal(next.Inherited, imageVolume(first)) {
				t.Fatalf("it has %v:\n%s", next.Inherited, d.dump())
			}
			d.wantAll(id)
			d.checkReplay(len(d.log) / 2)
		})
	}
}

func TestNodeCannotBequeathAnotherVolume(t *testing.T) {
	d := newDisks(t, 1)
	d.database("db", 1)
	id := d.database("web", 1, stateless)
	d.tell(id, func(spec.Task) []spec.Storage { return []spec.Storage{{Path: "/db", Volume: "data"}} })
	if v := d.s.services[id]; v.KeepsVolumes || len(v.storage.Kept) > 0 {
		t.Errorf("it keeps %v", v.storage.Kept)
	}
}

// TestUnnamedVolumeOutlastsAnything: whatever users do while the nodes stay up, one replica has all rows in the end.
func TestUnnamedVolumeOutlastsAnything(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDisks(t, 3)
		id := d.database("db", 1, stateless)
		d.tell(id, imageVolume)
		first, _ := d.only(id)
		volume := imageVolume(first)[0].Volume
		t.Repeat(map[string]func(*rapid.T){
			"turns": func(t *rapid.T) {
				for range rapid.IntRange(1, 8).Draw(t, "turns") {
					d.turn()
				}
			},
			"availability": func(t *rapid.T) {
				n := rapid.SampledFrom(d.sorted()).Draw(t, "node")
				d.avail(n, rapid.SampledFrom([]string{"active", "drain", "pause"}).Draw(t, "availability"))
			},
			"update": func(*rapid.T) { d.change(id, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) },
			"scale":  func(t *rapid.T) { d.scale(id, rapid.IntRange(0, 3).Draw(t, "replicas")) },
			"": func(t *rapid.T) {
				d.wantAll(id)
				holders := 0
				for _, n := range d.sorted() {
					holders += len(d.s.volumes.holders(n.id, volume))
				}
				if holders > 1 {
					t.Fatalf("%d tasks have the volume:\n%s", holders, d.dump())
				}
			},
		})
		for _, n := range d.sorted() {
			d.avail(n, spec.AvailabilityActive)
		}
		d.scale(id, 1)
		d.rest()
		if last, _ := d.only(id); !d.s.tasks[last.ID].mounts(volume) {
			t.Fatalf("the replica lacks the volume:\n%s", d.dump())
		}
		d.wantAll(id)
		d.checkReplay(len(d.log) / 2)
	})
}

func TestUpgradeStopsNothingThatHasData(t *testing.T) {
	d := disksAt(t, levels.V1_2-1, 3)
	db, files := d.database("db", 1), d.database("files", 1, binding("/srv/files"))
	_, home := d.only(db)
	want := map[string]string{
		db: "", files: "",
		d.database("plain", 1, stateless): "",
		d.database("cache", 3, func(sp *spec.ServiceSpec) { sp.Task.Mounts[0].Source = "cache" }):                        spec.MissingVolumeEmpty,
		d.database("logs", 3, binding("/var/log/app")):                                                                   spec.MissingVolumeEmpty,
		d.database("members", 3, perSlot, alsoMounts("logs", false)):                                                     "",
		d.database("report", 1, readOnly, constrained("node.id!="+home.id)):                                              spec.MissingVolumeEmpty,
		d.database("compose", 1, stateless, func(sp *spec.ServiceSpec) { sp.Docker = "{" + composeMark + `"Name":""}` }): spec.MissingVolumeWait,
	}
	before := map[string][]spec.Task{}
	for id := range want {
		before[id] = d.live(id)
	}
	d.raise()
	d.rest()
	for id, choice := range want {
		d.wantSameTasks(id, before[id])
		if sp := d.s.services[id].Spec; sp.OnMissingVolume != choice {
			t.Errorf("%s has on-missing-volume %q, want %q", sp.Name, sp.OnMissingVolume, choice)
		}
	}
	task, n := d.only(files)
	if !task.KeepsVolumes || len(d.s.Moves()) > 0 {
		t.Errorf("keeps its volumes: %t; moves: %v", task.KeepsVolumes, d.s.Moves())
	}
	d.down(n)
	d.rest()
	d.wantText(d.waiting(files), "directory /srv/files is on")
	d.checkReplay(len(d.log) / 2)
}
