package plan

import (
	"fmt"
	"strings"
)

// This file has what users and bad luck do in a day of data. Many of the commands are mistakes, which Shoal may refuse.

func (d *dataDay) crash()    { d.step("crash %s.1", d.service()) }
func (d *dataDay) drain()    { d.generator.drain(d.node()) }
func (d *dataDay) powerOff() { d.switchOff(d.node()) }

func (d *dataDay) restart() {
	node := d.node()
	d.step("%s", pick(d.generator, "restart-agent "+node, "powercut "+node, fmt.Sprintf("powercut %s %[1]s+1 %[1]s+2", node)))
}

// cut takes a writer's node off the network for longer than the managers need to notice.
func (d *dataDay) cut() {
	d.step("cut %s", d.node())
	d.step("wait 10s")
	d.step(Recover)
}

// onService adds a command for a service, by shoal or by docker.
func (d *dataDay) onService(format string, args ...any) {
	verb, rest, _ := strings.Cut(fmt.Sprintf(format, args...), " ")
	d.step(pick(d.generator, "shoal svc %s %s", "shoal svc %s %s", "docker service %s --detach %s"), verb, rest)
}

func (d *dataDay) update() {
	name := d.service()
	d.onService("update %s %s", pick(d.generator, "--force", fmt.Sprint("--env-add=RELEASE=r", d.nextRelease())), name)
	if d.oneIn(4) {
		d.later(func() { d.onService("rollback %s", name) })
	}
}

// scale changes the replicas by a command or in the file. Each replica has its own volume without a name, so those
// services only pause.
func (d *dataDay) scale() {
	name := d.writer()
	v := d.stack.Services[name]
	was, replicas := v.Replicas, pick(d.generator, 0, 2, 3, 3)
	if v.Mount == anonymous || v.Mount == image {
		replicas = 0
	}
	d.redeploy()
	if !d.oneIn(3) {
		d.onService("scale %s_%s=%d", d.stack.Team, name, replicas)
		return
	}
	v.Replicas = replicas
	d.stack.Services[name] = v
	d.deploy("")
	v.Replicas = was
	d.stack.Services[name] = v
}

func (d *dataDay) rename() {
	name := d.writer()
	v := d.stack.Services[name]
	if v.Mount == anonymous || v.Mount == image { // the data is the service's, so another one has other data
		v.Data = fmt.Sprint(d.release + 1)
	}
	delete(d.stack.Services, name)
	d.stack.Services[fmt.Sprint(v.Mount, d.nextRelease())] = v
	d.deploy(pick(d.generator, "", "", "--prune"))
	d.redeploy()
}

func (d *dataDay) takeDown() {
	d.step("shoal %s", pick(d.generator, "stack rm "+d.stack.Team, "svc rm "+d.stack.Team+"_"+d.writer()))
	d.redeploy()
}

// mistype deploys a wrong name of the external volume.
func (d *dataDay) mistype() {
	name := d.writerOf(external)
	if name == "" {
		return
	}
	if d.oneIn(2) {
		d.step("shoal svc rm %s", name)
	}
	d.stack.Mistyped = true
	d.deploy("--prune")
	d.stack.Mistyped = false
	d.redeploy()
}

// exclude forbids a writer its node.
func (d *dataDay) exclude() {
	d.onService("update --constraint-add=node.name!=@%s_%s.1 %[1]s_%[2]s", d.stack.Team, d.writer())
	d.redeploy()
}

func (d *dataDay) move() {
	if mount := d.anyOf(volume, external, covered); mount != "" {
		d.step("shoal volume move %s @%s.1+%d", dataName(mount), d.writerOf(mount), 1+d.IntN(2))
	}
}

// permit has the user accept what the observer otherwise reports.
func (d *dataDay) permit() {
	if mount := d.anyOf(volume, external); mount != "" && !d.down && d.oneIn(2) {
		d.switchOff("@" + d.writerOf(mount) + ".1")
		d.step("shoal volume rm --give-up --node=@down %s", dataName(mount))
		return
	}
	d.step("shoal svc update %s %s", pick(d.generator, "--on-missing-volume=empty", "--update-order=start-first", "--single-writer=false"), d.service())
}

// visit gives a writer's data to a backup job, a migration or a reader. Their constraint often excludes the writer's node.
func (d *dataDay) visit() {
	mount := d.visitable()
	if mount == "" {
		return
	}
	v := Service{Role: pick(d.generator, Job, Job, Reader), Mount: mount}
	v.ReadOnly = v.Role == Reader || !d.oneIn(3)
	flags := v.mountFlag() + pick(d.generator, "", " --constraint=node.name!=@"+d.writerOf(mount)+".1")
	if v.Role == Job {
		flags += " --mode=replicated-job"
	}
	name := fmt.Sprint("ops_visit", d.nextRelease())
	d.create(name, v, flags, v.image())
	d.later(func() { d.step("shoal svc rm %s", name) })
}

// longJob has something befall the node of a job that still runs.
func (d *dataDay) longJob() {
	v, name := Service{Role: Job}, fmt.Sprint("ops_report", d.nextRelease())
	d.create(name, v, "--detach --mode=replicated-job --env=START=6s", v.image())
	pick(d.generator, d.generator.drain, d.generator.drain, d.switchOff)("@" + name + ".1")
}

// rollBack deploys a new release of all services, and takes it back.
func (d *dataDay) rollBack() {
	was := d.stack.clone()
	release := d.nextRelease()
	for name, v := range d.stack.Services {
		v.Release = release
		d.stack.Services[name] = v
	}
	d.deploy("--prune")
	if _, has := d.stack.Services["migrate"]; has && d.oneIn(3) {
		d.onService("rollback %s_migrate", d.stack.Team)
		return
	}
	d.step("shoal stack rollback %s", d.stack.Team)
	d.stack = was
}

func (d *dataDay) newSecret() {
	d.step("shoal secret update %s %s.conf", dataSecret, Teams[d.nextRelease()%2])
}
