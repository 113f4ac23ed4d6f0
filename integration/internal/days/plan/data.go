package plan

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the days of data. Their services write to every kind of mount, and only the observer of data judges them.

// FirstData is the first seed of a day of data.
const FirstData = 1_000_000_000

// FirstStandby is the first seed of a day of data whose volumes have standbys.
const FirstStandby = 2 * FirstData

// OnlyData is the step that begins a day of data.
const OnlyData = "only-data"

// OfData reports whether this is a day of data.
func (d Day) OfData() bool { return len(d.Steps) > 0 && d.Steps[0].Has(OnlyData) }

// Mounts returns the kinds of mounts that a day of data writes to.
func (d Day) Mounts() (mounts []string) {
	for _, s := range d.Files {
		for _, v := range s.Services {
			mounts = append(mounts, v.Mount)
		}
	}
	for _, s := range d.Steps {
		mounts = append(mounts, s.Flag("env=MOUNT"))
	}
	slices.Sort(mounts)
	return slices.DeleteFunc(slices.Compact(mounts), func(m string) bool { return m == "" })
}

// hostTask is the service that is no container, and so in no stack.
const hostTask = "ops_host"

// dataDay is a generator with one stack. Root gives all commands.
type dataDay struct {
	*generator
	stack Stack
	host  bool // hostTask exists
}

// dataHabits add a step, or a few that belong together.
var dataHabits = []func(*dataDay){
	(*dataDay).crash, (*dataDay).crash, (*dataDay).update, (*dataDay).update, (*dataDay).scale, (*dataDay).scale,
	(*dataDay).rename, (*dataDay).takeDown, (*dataDay).mistype, (*dataDay).exclude, (*dataDay).move, (*dataDay).permit,
	(*dataDay).visit, (*dataDay).visit, (*dataDay).longJob, (*dataDay).rollBack, (*dataDay).newSecret,
	(*dataDay).drain, (*dataDay).drain, (*dataDay).powerOff, (*dataDay).cut, (*dataDay).cut, (*dataDay).restart,
}

func (g *generator) dataDay(steps int, standbys bool) {
	d := &dataDay{generator: g, stack: Stack{Team: Teams[0], Services: map[string]Service{}, Data: true, Compose: g.oneIn(3)}}
	mounts := []string{volume, external, perReplica, anonymous, image, covered, directory, relative, nfs, share, host}
	g.Shuffle(len(mounts), func(i, j int) { mounts[i], mounts[j] = mounts[j], mounts[i] })
	habits := dataHabits
	d.stack.Standbys = standbys
	if standbys {
		mounts = slices.Insert(slices.DeleteFunc(mounts, func(m string) bool { return m == volume }), 0, volume)
		habits = slices.Concat(habits, slices.Repeat(standbyHabits, 3))
	}
	g.step(OnlyData)
	g.step("shoal secret create %s %s.conf", dataSecret, Teams[0])
	for _, mount := range mounts[:4] {
		d.addWriter(mount)
	}
	if mount := d.visitable(); mount != "" && g.oneIn(3) {
		d.stack.Services["reader"] = Service{Role: Reader, Mount: mount, ReadOnly: true, Replicas: 1 + g.IntN(2)}
	}
	if g.oneIn(2) {
		d.stack.Services["migrate"] = Service{Role: Job}
	}
	d.deploy("--prune")
	for len(g.day.Steps) < steps {
		if len(g.pending) > 0 && g.oneIn(2) {
			g.next()
		} else {
			pick(g, habits...)(d)
		}
	}
}

func (d *dataDay) addWriter(mount string) {
	v := Service{Role: Writer, Mount: mount, Replicas: 1}
	switch mount {
	case host: // Shoal can't know of its files, so its user chooses the node
		d.host = true
		d.create(hostTask, v, fmt.Sprint("--constraint=node.name==node", 1+d.IntN(3)), "-- app serve")
		return
	case external:
		d.step("shoal volume create --node=node%d %s", 1+d.IntN(3), dataName(mount))
	case perReplica:
		v.Role, v.Replicas = Member, 2
	}
	d.stack.Services[mount] = v
}

// create adds a service without a stack file.
func (d *dataDay) create(name string, v Service, flags, program string) {
	if v.Role != Job {
		flags += " --update-monitor=300ms"
	}
	d.step("shoal svc create --name=%s %s --restart-delay=100ms --secret=%s --env=%s %s",
		name, flags, dataSecret, strings.Join(v.variables(), " --env="), program)
}

func (d *dataDay) deploy(flags string) {
	program := pick(d.generator, "shoal", "shoal", "shoal", "docker")
	if d.stack.Compose {
		program, flags = "shoal", flags+" --compose"
	}
	d.step("%s stack deploy %s -c %s %s", program, flags, d.save(d.stack), d.stack.Team)
}

// redeploy gives the stack the state of its file again, some steps later.
func (d *dataDay) redeploy() { d.later(func() { d.deploy("--prune") }) }

// writer returns the name in the stack file of a service that writes.
func (d *dataDay) writer() string {
	return pick(d.generator, slices.DeleteFunc(d.stack.names(), func(name string) bool {
		return d.stack.Services[name].Role == Job || d.stack.Services[name].Role == Reader
	})...)
}

// service returns the full name of a service that writes.
func (d *dataDay) service() string {
	if d.host && d.oneIn(3) {
		return hostTask
	}
	return d.stack.Team + "_" + d.writer()
}

func (d *dataDay) node() string { return "@" + d.service() + ".1" }

// writerOf returns the full name of the service that writes to a kind of mount, or "".
func (d *dataDay) writerOf(mount string) string {
	for _, name := range d.stack.names() {
		if v := d.stack.Services[name]; v.Mount == mount && v.Role == Writer {
			return d.stack.Team + "_" + name
		}
	}
	return ""
}

// anyOf returns one of some kinds of mounts that the stack has, or "".
func (d *dataDay) anyOf(mounts ...string) string {
	if mounts = slices.DeleteFunc(mounts, func(m string) bool { return d.writerOf(m) == "" }); len(mounts) == 0 {
		return ""
	}
	return pick(d.generator, mounts...)
}

// visitable returns a mount of the stack that another service can have too, or "".
func (d *dataDay) visitable() string {
	return d.anyOf(volume, external, covered, directory, nfs, share)
}
