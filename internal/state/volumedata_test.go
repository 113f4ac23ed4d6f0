package state

import (
	"maps"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
	"pgregory.net/rapid"
)

func readOnly(sp *spec.ServiceSpec) { sp.Task.Mounts[0].ReadOnly = true }

func alsoMounts(volume string, readOnly bool) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = append(sp.Task.Mounts, spec.Mount{Type: spec.MountVolume, Source: volume, Target: "/" + volume, ReadOnly: readOnly})
	}
}

func (d *disks) wantOn(service string, want *simNode) {
	d.Helper()
	live := d.live(service)
	if len(live) != d.s.Desired(service) || slices.ContainsFunc(live, func(t spec.Task) bool { return t.Node != want.id }) {
		d.Fatalf("not all replicas run on %s:\n%s%+v", want.id, d.dump(), d.s.Moves())
	}
}

func (d *disks) another(than ...*simNode) *simNode {
	all := d.sorted()
	return all[slices.IndexFunc(all, func(n *simNode) bool { return !slices.Contains(than, n) })]
}

// unplug restarts a node without its volumes, and returns them.
func (d *disks) unplug(n *simNode) map[string][]int {
	d.Helper()
	d.down(n)
	d.rest()
	rows := d.rows[n.id]
	d.rows[n.id] = map[string][]int{}
	for id, st := range n.tasks {
		st.State = spec.TaskFailed
		n.tasks[id] = st
	}
	d.back(n)
	d.reportAll(n)
	d.rest()
	return rows
}

func TestScalingDownKeepsTheFirstCopy(t *testing.T) {
	for name, down := range map[string]func(*disks, string){
		"at once":   func(*disks, string) {},
		"by 2":      func(d *disks, id string) { d.scale(id, 2); d.rest() },
		"by a stop": func(d *disks, id string) { d.scale(id, 0); d.rest() },
		"updated":   func(d *disks, id string) { d.change(id, env("2")); d.rest() },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisks(t, 3)
			id := d.database("db", 1, onMissing(spec.MissingVolumeEmpty))
			_, home := d.only(id)
			d.crowd(home)
			d.scale(id, 3)
			d.rest()
			down(d, id)
			d.scale(id, 1)
			d.rest()
			d.wantOn(id, home)
			d.wantWarnings("a former replica has left its own data in volume data", "a former replica has left")
			if d.wantText(d.s.VolumeNote(d.live(id)[0].ID), "has left its own data"); len(d.diverged()) != 2 {
				t.Fatalf("events: %q", d.diverged())
			}
			d.must(Command{RemoveService: &RemoveService{Ref: id}})
			d.wantOn(d.database("renamed", 1), home)
		})
	}
}

// TestLateStartTakesNoHome: the second replica is scaled away at each moment of its start.
func TestLateStartTakesNoHome(t *testing.T) {
	for turns := range 5 {
		d := newDisks(t, 2)
		id := d.database("db", 1, onMissing(spec.MissingVolumeEmpty))
		_, home := d.only(id)
		d.crowd(home)
		d.scale(id, 2)
		for range turns {
			d.turn()
		}
		d.scale(id, 1)
		d.step(d.another(home))
		d.rest()
		d.change(id, env("2"))
		d.rest()
		d.wantOn(id, home)
	}
}

func TestReplicaWaitsForALostVolume(t *testing.T) {
	for name, end := range map[string]func(d *disks, id string, home *simNode, rows map[string][]int){
		"the disk is back": func(d *disks, id string, home *simNode, rows map[string][]int) {
			d.rows[home.id] = rows
			d.rest()
			d.wantOn(id, home)
			d.wantAll(id)
		},
		"volume rm": func(d *disks, _ string, home *simNode, _ map[string][]int) { d.remove(home, "data") },
		"import on another node": func(d *disks, id string, home *simNode, rows map[string][]int) {
			to := d.another(home)
			d.rows[to.id], d.imported[to.id] = rows, "data"
			d.rest()
			d.wantOn(id, to)
			d.wantAll(id)
		},
		"empty": func(d *disks, id string, _ *simNode, _ map[string][]int) {
			d.change(id, onMissing(spec.MissingVolumeEmpty))
			d.rest()
			d.wantText(d.s.VolumeNote(d.live(id)[0].ID), "had lost the one with its data")
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisks(t, 3)
			id := d.database("db", 1)
			_, home := d.only(id)
			rows := d.unplug(home)
			lost := d.s.nodeName(home.id) + " no longer has volume data"
			d.wantText(d.waiting(id), lost, "shoal volume import --node", "shoal volume rm --node")
			d.wantWarnings(lost)
			wantErr(t, d.move("data", d.another(home).id).Err, ErrInUse, lost)

			// Neither a stop nor a new service ends the wait.
			d.must(Command{RemoveService: &RemoveService{Ref: id}})
			d.rest()
			d.wantWarnings("lost: " + lost)
			id = d.database("renamed", 1)
			d.wantText(d.waiting(id), lost)

			end(d, id, home, rows)
			d.rest()
			d.only(id)
			d.wantWarnings()
			d.checkReplay(len(d.log) / 2)
		})
	}
}

func TestBackupOnAReinstalledNodeIsUsed(t *testing.T) {
	d := newDisks(t, 3)
	d.crowd(d.named("n1"))
	id := d.database("db", 1)
	_, old := d.only(id)
	name, backup := d.s.nodeName(old.id), d.rows[old.id]["data"]
	d.down(old)
	d.must(Command{RemoveNode: &RemoveNode{Ref: old.id}})
	delete(d.nodes, old.id)
	d.scale(id, 0)
	d.rest()
	d.wantWarnings("lost: volume data of service db is on " + name + ", which was removed")
	d.scale(id, 1)
	n := d.join(name)
	d.equip(n)
	d.containersOn()
	d.rest()
	d.wantText(d.waiting(id), "the new "+name+" doesn't have it", "shoal volume import --node "+name+" data")

	d.rows[n.id]["data"] = nil // an import creates the volume before it fills it
	d.rest()
	d.rows[n.id]["data"] = backup
	d.rest()
	d.wantOn(id, n)
	d.wantAll(id)
}

func TestReadersStayWithTheData(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		d := newDisks(t, 3)
		reader := d.database("web", replicas, readOnly)
		id := d.database("db", 1)
		_, home := d.only(id)
		d.wantOn(reader, home)

		d.down(home)
		d.rest()
		d.wantText(d.waiting(reader), "waits for its data")
		d.back(home)
		d.rest()
		d.wantOn(reader, home)

		d.must(Command{MoveVolume: &MoveVolume{ID: d.id("move"), Name: "data", To: d.another(home).id, Now: d.now}})
		d.rest()
		d.wantOn(reader, d.another(home))

		// A drain takes the volume along for its readers, also without the writer.
		d.scale(id, 0)
		d.avail(d.another(home), spec.AvailabilityDrain)
		d.rest()
		if d.wantAll(reader); len(d.live(reader)) != replicas || d.nodeOf(reader, 1) == d.another(home) {
			t.Fatalf("after the drain:\n%s", d.dump())
		}
		d.wantWarnings()
	}
}

func TestReaderTakesItsOwnVolumeAlong(t *testing.T) {
	d := newDisks(t, 4)
	backup := d.database("backup", 1, readOnly, alsoMounts("archive", false))
	id := d.database("db", 1)
	_, home := d.only(id)
	d.avail(home, spec.AvailabilityDrain)
	d.rest()
	_, next := d.only(id)
	d.wantOn(backup, next)
	d.move("data", d.another(home, next).id)
	d.rest()
	d.wantOn(backup, d.another(home, next))
	d.wantAll(backup)
}

func TestIdleReadersVolumeMovesWithTheData(t *testing.T) {
	d := newDisks(t, 3)
	id := d.database("db", 1)
	backup := d.database("backup", 1, readOnly, alsoMounts("archive", false))
	d.scale(backup, 0)
	d.rest()
	_, home := d.only(id)
	d.avail(home, spec.AvailabilityDrain)
	d.rest()
	d.scale(backup, 1)
	d.rest()
	_, next := d.only(id)
	d.wantOn(backup, next)
	d.wantAll(backup)
}

func TestRenamedServiceWaitsForTheOldWriter(t *testing.T) {
	bind := func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = []spec.Mount{{Type: spec.MountBind, Source: "/srv/db", Target: "/data"}}
	}
	remove := func(d *disks, id string) { d.must(Command{RemoveService: &RemoveService{Ref: id}}) }
	for name, c := range map[string]struct {
		mount func(*spec.ServiceSpec)
		end   func(*disks, string)
	}{
		"volume":        {func(*spec.ServiceSpec) {}, remove},
		"bind mount":    {bind, remove},
		"handed over":   {func(*spec.ServiceSpec) {}, func(d *disks, id string) { d.change(id, stateless) }},
		"slot's volume": {perSlot, remove},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisks(t, 2)
			old := d.database("db", 1, c.mount)
			_, home := d.only(old)
			home.frozen = true
			c.end(d, old)
			id := d.database("store", 1, c.mount)
			d.wantText(d.waiting(id), "waits for the end")
			home.frozen = false
			d.rest()
			d.only(id)
		})
	}
}

func TestDrainNamesTheVolumesThatStay(t *testing.T) {
	d := newDisks(t, 2)
	n := d.named("n2")
	d.avail(d.named("n1"), spec.AvailabilityPause)
	db, ring := d.database("db", 1), d.database("ring", 2, perSlot)
	d.rows[n.id]["loose"], d.rows[n.id]["blank"] = []int{1}, nil
	d.scale(db, 0)
	d.scale(ring, 1)
	d.avail(d.named("n1"), spec.AvailabilityActive)
	d.rest()
	drained, err := d.s.DrainOf(n.id)
	if err != nil || len(drained) != 4 {
		t.Fatalf("%+v, %v", drained, err)
	}
	for i, want := range []string{"moves to n1 with volume data-1", "volume data of service db moves to n1",
		"'shoal volume move --from n2 data-2 NODE'", "only n2 has the data of volume loose"} {
		d.wantText(drained[i].Message, want)
	}
	if got := d.s.Data().Needed(n.id); !slices.Equal(got, []string{"data", "data-1", "data-2"}) {
		t.Errorf("needed: %v", got)
	}
	d.change(db, stateless)
	if !slices.Contains(d.s.Data().Needed(n.id), "data") {
		t.Error("a rollback needs volume data")
	}
	d.must(Command{RemoveService: &RemoveService{Ref: db}})
	if slices.Contains(d.s.Data().Needed(n.id), "data") {
		t.Error("volume data is needed without its service")
	}
}

// TestReadersAndWritersMeet: whatever nodes and users do, the writer and its readers end on the first data.
func TestReadersAndWritersMeet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDisks(t, 3)
		db := d.database("db", 1)
		services := []string{db, d.database("web", 2, readOnly), d.database("backup", 1, readOnly, alsoMounts("archive", false))}
		node := func(t *rapid.T) *simNode { return rapid.SampledFrom(d.sorted()).Draw(t, "node") }
		unplugged := map[*simNode]map[string][]int{}
		t.Repeat(map[string]func(*rapid.T){
			"turns": func(t *rapid.T) {
				for range rapid.IntRange(1, 8).Draw(t, "turns") {
					d.turn()
				}
			},
			"down": func(t *rapid.T) { d.down(node(t)) },
			"back": func(t *rapid.T) { d.back(node(t)) },
			"availability": func(t *rapid.T) {
				d.avail(node(t), rapid.SampledFrom([]string{"active", "active", "drain", "pause"}).Draw(t, "availability"))
			},
			"move": func(t *rapid.T) { d.move("data", node(t).id) },
			"unplug": func(t *rapid.T) {
				n := node(t)
				busy := slices.ContainsFunc(d.s.Moves(), func(m spec.VolumeMove) bool { return m.Active() || m.Leftover != "" })
				if len(d.guards[n.id]) > 0 && unplugged[n] == nil && !busy {
					unplugged[n] = d.unplug(n)
				}
			},
			"update": func(t *rapid.T) {
				d.change(rapid.SampledFrom(services).Draw(t, "service"), func(sp *spec.ServiceSpec) { sp.ForceUpdate++ })
			},
			"scale": func(t *rapid.T) {
				d.scale(rapid.SampledFrom(services).Draw(t, "service"), rapid.IntRange(0, 1).Draw(t, "replicas"))
			},
			"": func(*rapid.T) { d.wantAll(db) },
		})
		for _, n := range d.sorted() {
			maps.Copy(d.rows[n.id], unplugged[n])
			d.back(n)
			d.avail(n, spec.AvailabilityActive)
		}
		for _, id := range services {
			d.scale(id, 1)
		}
		d.rest()
		_, home := d.only(db)
		d.wantAll(db)
		d.wantOn(services[1], home)
		d.wantOn(services[2], home)
		d.checkReplay(len(d.log) / 2)
	})
}

func TestGlobalReplicaWaitsForALostVolume(t *testing.T) {
	d := newDisks(t, 2)
	id := d.database("store", 0, func(sp *spec.ServiceSpec) { sp.Mode = spec.ModeGlobal })
	n := d.named("n2")
	rows := d.unplug(n)
	d.wantText(d.waiting(id), "n2 no longer has volume data")
	d.rows[n.id] = rows
	if d.rest(); len(d.live(id)) != 2 {
		t.Fatalf("with the disk:\n%s", d.dump())
	}
	d.unplug(n)
	d.change(id, onMissing(spec.MissingVolumeEmpty))
	if d.rest(); len(d.live(id)) != 2 {
		t.Fatalf("without waiting:\n%s", d.dump())
	}
}
