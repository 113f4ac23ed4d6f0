package state

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// disksAt returns a cluster at a release's level. raise upgrades it.
func disksAt(t *testing.T, level, nodes int) *disks {
	d := oldDisks(t, nodes)
	d.must(Command{RaiseLevel: &RaiseLevel{Level: level}})
	return d
}

func asJob(sp *spec.ServiceSpec) { sp.Mode = spec.ModeReplicatedJob }

func (d *disks) wantSameTasks(service string, before []spec.Task) {
	d.Helper()
	if !slices.EqualFunc(before, d.live(service), func(a, b spec.Task) bool { return a.ID == b.ID }) {
		d.Fatalf("the tasks have changed:\n%s", d.dump())
	}
}

func TestUpgradeLeavesReadersWhereTheyAre(t *testing.T) {
	d := disksAt(t, levels.V0_3, 3)
	d.database("db", 1)
	web := d.database("web", 3, readOnly)
	before := d.live(web)
	d.raise()
	d.rest()
	d.wantSameTasks(web, before)
	d.wantWarnings("with its next update", "with its next update")
	d.change(web, env("2"))
	if d.rest(); len(d.spread(web)) != 1 {
		t.Fatalf("the readers haven't gone to the data:\n%s", d.dump())
	}
	d.wantWarnings()
	d.checkReplay(len(d.log) / 2)
}

func TestUpgradeGivesServicesTheBudget(t *testing.T) {
	d := disksAt(t, levels.V0_3, 3)
	id := d.database("q", 3, perSlot, func(sp *spec.ServiceSpec) {
		sp.Update = &spec.UpdateConfig{Parallelism: 1, FailureAction: spec.FailureContinue}
	})
	d.raise()
	d.down(d.nodeOf(id, 3))
	d.rest()
	d.change(id, env("2"))
	d.rest()
	if d.s.Stale(id) != 2 {
		t.Errorf("the update has stopped members while one is down:\n%s", d.dump())
	}
}

func TestUpgradedServiceWaitsForLostFiles(t *testing.T) {
	d := disksAt(t, levels.V0_3, 2)
	id := d.database("db", 1)
	d.raise()
	d.rest()
	_, home := d.only(id)
	d.scale(id, 0)
	d.rest()
	delete(d.rows[home.id], "data")
	d.scale(id, 1)
	d.rest()
	d.wantText(d.waiting(id), "no longer has volume data")
}

// A job of an earlier version has left a copy on another node, and has so freed the readers.
func TestUpgradeDemotesAJobsCopy(t *testing.T) {
	d := disksAt(t, 20, 3)
	db := d.database("db", 1)
	_, home := d.only(db)
	d.database("migrate", 1, asJob, constrained("node.id!="+home.id))
	web := d.database("web", 3, readOnly)
	before := d.live(web)
	d.raise()
	d.rest()
	d.wantSameTasks(web, before)
	d.must(Command{RemoveService: &RemoveService{Ref: db}})
	d.rest()
	if _, n := d.only(d.database("db2", 1)); n != home {
		t.Fatalf("it runs on the job's copy:\n%s", d.dump())
	}
	d.checkReplay(len(d.log) / 2)
}

func TestUpgradeGrantsWhatUsersHave(t *testing.T) {
	for level, want := range map[int][]string{
		levels.V0_3: {"volume=old_*", "subnet=172.28.0.0/24", "manage-volume=old_*"},
		20:          {"volume=old_*"},
	} {
		d := disksAt(t, level, 1)
		for stack, subnet := range map[string]string{"shop": "172.28.0.0/24", "blog": "172.29.0.0/24"} {
			d.must(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{
				ID: d.id("net"), Name: stack + "_default", Labels: map[string]string{spec.LabelStack: stack},
				Subnets: []netip.Prefix{netip.MustParsePrefix(subnet)},
			}}})
		}
		user := spec.User{ID: d.id("user"), Name: "ci", Role: spec.RoleDeploy, Stacks: []string{"shop"}, Grants: []string{"volume=old_*"}}
		d.must(Command{ChangeUser: &ChangeUser{Create: &user}})
		d.raise()
		if u, err := d.s.User("ci"); err != nil || !slices.Equal(u.Grants, want) {
			t.Errorf("level %d: grants %q, %v, want %q", level, u.Grants, err, want)
		}
	}
}

func TestReturnedReplicaCountsOnlyAfterItsReport(t *testing.T) {
	d := newDisks(t, 4)
	id := d.database("q", 3, perSlot)
	from, away := d.nodeOf(id, 1), d.nodeOf(id, 3)
	member := d.live(id)[0].ID
	d.down(away)
	d.avail(from, spec.AvailabilityDrain)
	d.rest()
	for range 2 { // it may fail again before its report
		d.status(away, spec.NodeReady)
		if d.rest(); d.s.Running(id) != 2 || !d.s.RunsOn(member, from.id) || !d.s.tasks[member].Live() {
			t.Fatalf("a node that hasn't reported lets the drain go on:\n%s", d.dump())
		}
		d.down(away)
		d.rest()
	}
	d.back(away)
	if d.wantLeast(id, 2); d.nodeOf(id, 1) == from {
		t.Fatalf("the drain didn't go on:\n%s", d.dump())
	}
}
