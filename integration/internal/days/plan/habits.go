package plan

import (
	"fmt"
	"slices"
	"strings"
)

// habits add a step, or a few that belong together.
var habits = []func(*generator){
	editStack, editStack, takeDown, scale, scale, update, tune, badRelease, rollBack, canary, loadImage, pruneImages,
	moveVolume, exportVolume, cleanUp, drain, grant, trespass, look,
	anyJob, restore, restore, configure, route, float, backends, joinLAN, keepAddresses, encrypt,
	crash, powerOff, powerOff, replaceNode, restartAgent, fill, powerCut, powerCut,
}

func editStack(g *generator) {
	s := g.stack()
	g.edit(s)
	g.underQuota(s.Team, func() { g.deploy(s) })
}

// rollStackBack deploys an edit, undoes it, and then undoes that.
func rollStackBack(g *generator) {
	s := g.stack()
	g.deploy(s) // the stack may have been removed
	g.edit(s)
	g.command(s.Team, "stack deploy --prune -c %s %s", g.save(s), s.Team)
	g.command(s.Team, "stack rollback %s", s.Team)
	g.command(s.Team, "stack rollback %s", s.Team)
}

// stopService stops a service while a machine is drained or an agent restarts, and starts it again.
func stopService(g *generator) {
	name, _ := g.service()
	g.command(name, "svc stop %s", name)
	pick(g, drain, restartAgent, pruneImages)(g)
	g.step("as=%s shoal stack %s %s", pick(g, rival(name), Viewer), pick(g, "history", "logs"), Owner(name))
	g.command(name, "svc start %s", name)
}

func (g *generator) edit(s Stack) {
	name := pick(g, s.names()...)
	v := s.Services[name]
	switch g.IntN(6) {
	case 0:
		g.addService(s)
	case 1:
		if len(s.Services) > 1 {
			delete(s.Services, name)
		}
	case 2, 3: // a new name
		delete(s.Services, name)
		s.Services[fmt.Sprint(strings.TrimRight(name, "0123456789"), g.nextRelease())] = v
	default:
		if v.Release = g.nextRelease(); v.Role == Stateless {
			v.Replicas = 1 + g.IntN(3)
		}
		s.Services[name] = v
	}
}

// underQuota sometimes gives a team a quota of replicas while it takes a step. It goes by the number of the release,
// and draws nothing.
func (g *generator) underQuota(team string, step func()) {
	if g.release%3 != 0 {
		step()
		return
	}
	g.step("shoal user update --quota=replicas=%d %s", 2+g.release%4, team)
	step()
	g.step("shoal user update --quota-rm=replicas %s", team)
}

// takeDown removes a stack or a service for a while.
func takeDown(g *generator) {
	s := g.stack()
	g.command(s.Team, "%s", pick(g, "stack rm "+s.Team, "svc rm "+s.Team+"_"+pick(g, s.names()...)))
	g.later(func() { g.deploy(s) })
}

func scale(g *generator) { g.scale(g.service()) }

func (g *generator) scale(name string, s Service) {
	g.underQuota(Owner(name), func() {
		g.serviceCommand("scale", "", fmt.Sprintf("%s=%d", name, pick(g, 0, s.Replicas-1, s.Replicas+1, s.Replicas+1)))
	})
	g.later(func() { g.serviceCommand("scale", "", fmt.Sprintf("%s=%d", name, s.Replicas)) })
}

func update(g *generator) { g.update(g.service()) }

func (g *generator) update(name string, _ Service) {
	if g.oneIn(6) {
		g.command(name, "svc rebalance %s", name)
		return
	}
	release := fmt.Sprint("--env-add=RELEASE=r", g.nextRelease())
	g.serviceCommand("update", pick(g, release, release, "--force", "--image="+pick(g, Image, NextImage)(Owner(name))), name)
}

func tune(g *generator) {
	name, _ := g.service()
	s := pick(g, Settings...)
	g.command(name, "svc update %s%s%s %s", s.Flag, g.singleWriter(), g.stableAddresses(), name)
	if s.Undo != "" {
		g.later(func() { g.command(name, "svc update %s %s", s.Undo, name) })
	}
}

// singleWriter returns flags that turn the lease of single writers on or off, or none. It goes by the number of the
// release, and draws nothing.
func (g *generator) singleWriter() string {
	const on = " --single-writer=true --writer-lease=10s"
	return []string{on, "", on, " --single-writer=false"}[g.release%4]
}

// stableAddresses returns a flag that turns stable addresses on or off, or none. It draws nothing either.
func (g *generator) stableAddresses() string {
	return []string{" --stable-addresses=true", "", " --stable-addresses=false"}[g.release%3]
}

func badRelease(g *generator) {
	name, _ := g.service()
	action := pick(g, "pause", "rollback")
	if g.release%3 == 2 { // it draws nothing
		g.step("shoal svc update --image=%s --update-failure-action=rollback %s", Mistyped(Owner(name)), name)
	}
	g.command(name, "svc update --env-add=SICK=1 --env-add=RELEASE=r%d --health-start-period=100ms --update-failure-action=%s%s %s",
		g.nextRelease(), action, g.singleWriter(), name)
	if action == "pause" {
		g.later(func() {
			if g.oneIn(2) {
				g.serviceCommand("rollback", "", name)
			} else {
				g.serviceCommand("update", "--env-rm=SICK --health-start-period=1m", name)
			}
		})
	}
}

func rollBack(g *generator) {
	name, _ := g.service()
	g.serviceCommand("update", fmt.Sprintf("--env-add=RELEASE=r%d --image=%s", g.nextRelease(), Image(Owner(name))), name)
	g.later(func() { g.serviceCommand("rollback", "", name) })
}

func canary(g *generator) {
	name, _ := g.service(Stateless, Reader)
	g.command(name, "svc update --canary=%d%% --env-add=RELEASE=r%d %s", pick(g, 10, 50), g.nextRelease(), name)
	g.later(func() { g.command(name, "svc %s %s", pick(g, "promote", "rollback"), name) })
}

func loadImage(g *generator) {
	s := g.stack()
	if g.oneIn(4) {
		g.step("%sdocker image tag %s %s", pick(g, "", as(s.Team)), NextImage(s.Team), Image(s.Team))
	} else {
		g.command(s.Team, "image load %s --input=%s-%d.tar", pick(g, "--all-nodes", "--all-nodes", ""), s.Team, 1+g.IntN(Builds))
	}
	g.later(func() { g.deploy(s) })
}

func pruneImages(g *generator) { g.step("shoal image prune --force --all --node=node%d", 1+g.IntN(3)) }

// maybeIdle often stops what uses a volume for a while, as people do before they work on one.
func (g *generator) maybeIdle(volume string) string {
	s := g.stacks[slices.Index(Teams, Owner(volume))]
	switch g.IntN(4) {
	case 0:
		g.command(s.Team, "stack rm %s", s.Team)
	case 1:
		for _, name := range s.names() {
			if s.Services[name].Role != Stateless {
				g.serviceCommand("scale", "", s.Team+"_"+name+"=0")
			}
		}
	default:
		return volume
	}
	g.later(func() { g.deploy(s) })
	return volume
}

func moveVolume(g *generator) {
	v := g.maybeIdle(g.volume())
	g.command(v, "volume move %s @%s+%d", v, v, 1+g.IntN(2))
}

func exportVolume(g *generator) {
	v := g.volume()
	g.command(v, "%s", pick(g, "volume export "+v, "volume export --node=@"+v+" "+v,
		"run --rm --volume="+v+":/data:ro "+Image(Owner(v))+" cat /data/records"))
}

func cleanUp(g *generator) {
	v := g.maybeIdle(g.volume())
	team := pick(g, Teams...)
	g.command(team, "%s", pick(g, "volume prune --force --all --node=@"+v, "volume rm --force --node=@"+v+" "+v,
		"volume rm --node=@"+v+" "+v, "net prune --force"))
}

// job runs a job that writes to a service's volume, as a migration does.
func job(g *generator) {
	v := g.volume()
	g.maybeTrouble("@" + v)
	name := fmt.Sprint(Owner(v), "_migrate", g.nextRelease())
	g.command(v, "svc create %s --name=%s --mode=replicated-job --network=none --reserve-cpu=0.1 --mount=source=%s,target=/data %s",
		pick(g, "", "", "--detach"), name, v, program(Owner(v), Job, "DATA=rw", "ONCE=1", "VOLUME="+v))
	g.later(func() { g.admin("svc rm %s", name) })
}

// anyJob gives every other job a schedule whose time doesn't come. Only 'svc run' may start such a job.
func anyJob(g *generator) {
	job(g)
	if g.release%2 == 0 {
		return
	}
	create := &g.day.Steps[len(g.day.Steps)-1]
	run := Step{User: create.User, LoseAnswer: create.LoseAnswer, Words: []string{"shoal", "svc", "run", create.Flag("name")}}
	if create.Detached() {
		run.Words = append(run.Words, "--detach")
	}
	create.Words = slices.Insert(create.Words, 3,
		"--schedule=@yearly", "--schedule-timezone=Asia/Tokyo", "--schedule-overlap=skip", "--schedule-missed=skip",
		fmt.Sprint("--schedule-paused=", g.release%4 == 1))
	g.day.Steps = append(g.day.Steps, run)
}

// restore makes a backup of a volume, and imports it on any node. The usual reason is the loss of the volume's node.
func restore(g *generator) {
	v := g.volume()
	g.command(v, "volume export --output=%s.tar %[1]s", v)
	pick(g, g.replace, g.maybeTrouble)("@" + v)
	g.soon(func() {
		if !g.down {
			g.maybeIdle(v)
		}
		g.command(v, "volume import %s %s %[2]s.tar", pick(g, "", "--node=@"+v, "--node=@"+v+"+1", "--node=@"+v+"+2"), v)
	})
}

// configure changes a setting of the cluster.
func configure(g *generator) {
	if g.oneIn(2) {
		g.admin("cluster update --task-history-limit=%d", g.IntN(3))
		return
	}
	g.admin("cluster update --autolock=true")
	pick(g, powerCut, powerOff, restartAgent)(g)
	g.later(func() { g.admin("cluster update --autolock=false") })
}

// grant lets a team use the other's volume, and sometimes takes that back.
func grant(g *generator) {
	v := g.volume()
	g.step("shoal user update --grant-add=volume=%s %s", v, rival(v))
	if g.oneIn(3) {
		g.later(func() { g.step("shoal user update --grant-rm=volume=%s %s", v, rival(v)) })
	}
	g.later(func() { g.touchVolume(g.maybeIdle(v)) })
}

// touchVolume has a team use the other's volume.
func (g *generator) touchVolume(v string) {
	team := rival(v)
	guest := fmt.Sprintf("svc create --name=%s_guest --network=none --mount=source=%s,target=/data,readonly %s",
		team, v, program(team, Reader, "DATA=ro", "VOLUME="+v))
	g.step("as=%s shoal %s", team, pick(g, guest, "volume export --node=@"+v+" "+v, "volume move "+v+" @"+v+"+1",
		"volume prune --force --all --node=@"+v, "volume rm --force --node=@"+v+" "+v))
}

// trespass has a user try to change what belongs to others.
func trespass(g *generator) {
	name, _ := g.service()
	if g.oneIn(3) {
		g.touchVolume(g.maybeIdle(g.volume()))
		return
	}
	g.step("as=%s %s", pick(g, rival(name), rival(name), Viewer), pick(g,
		"shoal svc scale "+name+"=0", "shoal svc rm "+name, "shoal svc rollback "+name, "shoal stack rm "+Owner(name),
		"docker service update --detach --force "+name, "docker service rm "+name, "shoal kill "+name+".1",
		"shoal image load --all-nodes --input="+Owner(name)+"-2.tar", "shoal image rm --force "+Image(Owner(name)),
		"shoal node update --availability=drain @"+name+".1", "shoal user update --stack-add="+Owner(name)+" "+rival(name),
		"shoal net update --opt=encrypted "+Owner(name)+"_default", "shoal cluster update --task-history-limit=0",
		"shoal address create stolen "+onLAN(101), "shoal route config --access-log=true"))
}

// look has a user read about what belongs to others.
func look(g *generator) {
	name, _ := g.service()
	g.step("as=%s %s", pick(g, rival(name), Viewer), pick(g,
		"shoal svc inspect "+name, "shoal svc ps --output=json "+name, "shoal inspect "+name+".1", "shoal doctor",
		"shoal stack ps "+Owner(name), "shoal config inspect --pretty "+Owner(name)+"_settings", "shoal svc logs "+name,
		"shoal events --since=1h --until=0s --output=json", "shoal audit --output=json", "shoal exec "+name+".1 /app env",
		"docker service inspect "+name, "docker service ps --no-trunc "+name))
}

func crash(g *generator) { g.step("%s %s", pick(g, "crash", "crash", "sicken"), g.replica()) }

func restartAgent(g *generator) { g.step("restart-agent %s", pick(g, "@leader", g.node())) }
