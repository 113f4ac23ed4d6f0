package plan

// This file has what users and bad luck do to standbys.

var standbyHabits = []func(*dataDay){(*dataDay).failOver, (*dataDay).failOver, (*dataDay).changeStandby, (*dataDay).harmNeighbour}

// guarded returns a mount whose volume has a standby.
func (d *dataDay) guarded() string { return d.anyOf(volume, external, covered) }

// failOver starts a writer on its standby, mostly after its node has died.
func (d *dataDay) failOver() {
	mount := d.guarded()
	if !d.oneIn(3) {
		d.switchOff("@" + d.writerOf(mount) + ".1")
	}
	d.step("shoal volume failover --force %s", dataName(mount))
}

func (d *dataDay) changeStandby() {
	d.step("shoal volume update %s %s", pick(d.generator, "--standby=off", "--standby=1h", "--standby=10s"), dataName(d.guarded()))
	d.redeploy()
}

// harmNeighbour takes away a node that may have the standby.
func (d *dataDay) harmNeighbour() {
	node := "@" + d.writerOf(d.guarded()) + ".1+" + pick(d.generator, "1", "2")
	pick(d.generator, d.generator.drain, d.switchOff)(node)
}
