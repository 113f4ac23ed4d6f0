package state

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// No way to begin an empty copy lets it replace the data of a service.
func TestSecondCopyNeverOutranks(t *testing.T) {
	for name, begin := range map[string]func(d *disks){
		"a job":                         func(d *disks) { d.database("other", 1, asJob, onMissing(spec.MissingVolumeEmpty)) },
		"a service":                     func(d *disks) { d.change(d.database("other", 1, otherProgram), env("2")) },
		"a service that is scaled down": func(d *disks) { d.scale(d.database("other", 2, otherProgram), 1) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisks(t, 3)
			db := d.database("db", 1)
			_, home := d.only(db)
			d.avail(home, spec.AvailabilityPause)
			begin(d)
			d.rest()
			d.avail(home, spec.AvailabilityActive)
			d.must(Command{RemoveService: &RemoveService{Ref: db}})
			d.rest()
			if _, n := d.only(d.database("db2", 1)); n != home {
				t.Fatalf("it runs on the second copy:\n%s", d.dump())
			}
			d.checkReplay(len(d.log) / 2)
		})
	}
}
