package plan

import (
	"fmt"
	"slices"
)

// This file has the rough days. Their spells leave machines half-dead, and let commands overlap.

// FirstRough is the first seed of a rough day. The days of smaller seeds have no spells.
const FirstRough = 100_000

// Recover is the step that ends a spell.
const Recover = "recover"

// The services that exist only around a spell.
const (
	clients = "ops_clients" // they ask for the first team's services
	ledger  = "ops_ledger"  // a single writer
)

// roughDay adds two spells to a day, with a few usual steps around them.
func (g *generator) roughDay() {
	s := g.stacks[0]
	s.Services["web"] = Service{Role: Stateless, Replicas: 3, Parallelism: pick(g, 1, 1, 2), StopFirst: g.oneIn(3)}
	g.deploy(s)
	for _, spells := range [][]func(*generator){{overlap, overlap, halfDead, blackout}, {overlap, halfDead, halfDead, twins, reinstall}} {
		for range g.IntN(3) {
			if g.oneIn(15) {
				namesNothing(g)
			} else {
				pick(g, habits...)(g)
			}
		}
		for len(g.pending) > 0 {
			g.next()
		}
		pick(g, spells...)(g)
	}
}

// web returns the first team's stateless service, or another one if the team has removed that.
func (g *generator) web() (string, Service) {
	s := g.stacks[0]
	names := s.names()
	name := names[max(0, slices.IndexFunc(names, func(n string) bool { return s.Services[n].Role == Stateless }))]
	return s.Team + "_" + name, s.Services[name]
}

// target returns the service that a spell's commands are about.
func (g *generator) target() (string, Service) {
	if g.oneIn(5) {
		return g.service()
	}
	return g.web()
}

// namesNothing has a command for two services, of which one doesn't exist.
func namesNothing(g *generator) {
	name, s := g.service()
	g.step("shoal %s", pick(g, "svc rm "+name+" nothing", fmt.Sprintf("svc scale %s=%d nothing=1", name, s.Replicas-1)))
	g.later(func() { g.deploy(g.stacks[slices.Index(Teams, Owner(name))]) })
}

// recoverAndDeploy ends a spell, and gives a service's stack the state of its file again.
func (g *generator) recoverAndDeploy(name string) {
	g.step(Recover)
	g.step("shoal stack deploy --prune -c %s %s", g.save(g.stacks[slices.Index(Teams, Owner(name))]), Owner(name))
}

// newVersion returns the flags of an update. Its version often crashes, at any time around its monitor and its delay.
func (g *generator) newVersion(crashes bool) string {
	flags := fmt.Sprint("--env-add=RELEASE=r", g.nextRelease())
	if crashes {
		flags += fmt.Sprintf(" --env-add=LIFE=%s --update-monitor=%s --update-delay=%s --update-failure-action=%s",
			pick(g, "0s", "1s", "2s", "3s", "6s"), pick(g, "300ms", "300ms", "2s", "5s"), pick(g, "0s", "1s", "5s", "5s"),
			pick(g, "rollback", "rollback", "pause"))
	}
	return flags
}

// change adds a command for a service that a spell may have at any time.
func (g *generator) change(name string, s Service) {
	switch g.IntN(7) {
	case 0, 1:
		g.step("shoal svc update %s %s", g.newVersion(false), name)
	case 2, 3:
		g.step("shoal svc scale %s=%d", name, pick(g, 0, s.Replicas-1, s.Replicas+1))
	case 4:
		g.step("shoal svc rm %s", name)
	case 5:
		g.step("shoal svc update %s %s", g.newVersion(true), name)
	default:
		g.deployNewVersion(name, s)
	}
}

func (g *generator) deployNewVersion(name string, s Service) {
	stack := g.stacks[slices.Index(Teams, Owner(name))]
	s.Release = g.nextRelease()
	stack.Services[name[len(stack.Team)+1:]] = s
	g.step("shoal stack deploy --prune -c %s %s", g.save(stack), stack.Team)
}

// overlap has another command act on a service during its update.
func overlap(g *generator) {
	name, s := g.target()
	flags, drained := g.newVersion(!g.oneIn(4)), false
	g.step("begin shoal svc update %s %s", flags, name)
	g.step("wait %s", pick(g, "0s", "500ms", "1s", "2s", "3s", "5s"))
	switch g.IntN(11) {
	case 0, 1, 2:
		g.step("shoal svc scale %s %s=%d", pick(g, "", "--detach", "--detach"), name, s.Replicas+pick(g, -1, 1, 1))
	case 3:
		g.step("shoal svc rollback %s", name)
	case 4:
		drained = true
		g.step("shoal node update --availability=drain @%s.1", name)
	case 5:
		g.deployNewVersion(name, s)
	case 6:
		g.step("shoal %s", pick(g, "svc rm "+name, "stack rm "+Owner(name)))
	case 7:
		g.step("shoal svc update %s %s", g.newVersion(false), name)
	default: // the update is alone
	}
	g.step("finish")
	if ParseStep(flags).Has("--update-failure-action=pause") {
		g.step("shoal svc rollback %s", name)
	}
	if drained {
		g.step(Recover)
		g.step("shoal node update --availability=active @inactive")
	}
	g.recoverAndDeploy(name)
}

// attend runs a spell with clients on all nodes and a single writer.
func (g *generator) attend(spell func()) {
	team := g.stacks[0].Team
	g.step("shoal svc create --name=%s --replicas=3 --network=%s_default %s", clients, team, program(team, Stateless))
	g.step("shoal svc create --name=%s --network=none --single-writer=true --update-order=stop-first %s %s",
		ledger, pick(g, "", "--constraint=node.name!=@leader"), program(team, Single, "BEAT=200ms"))
	spell()
	g.step("shoal svc rm %s %s", clients, ledger)
}

// halfDead has commands act while a machine half works. The spell outlasts a single writer's lease.
func halfDead(g *generator) {
	name, s := g.target()
	g.attend(func() {
		node := pick(g, "@leader", "@leader", "@leader+1", "@leader+2")
		switch g.IntN(8) {
		case 0, 1, 2:
			g.step("disk %s %s", node, pick(g, "stalled", "stalled", "full", "read-only"))
		case 3, 4:
			g.step("cut %s %s", pick(g, "@leader @leader+1", "@leader+2 @leader", "@leader+1 @leader+2"), pick(g, "", "", "one-way", "port=2377"))
		case 5, 6:
			g.step("cut %s %s %s", node, pick(g, "", "one-way", "inbound", "inbound"), pick(g, "", "port=2377", "port=2377", "port=7946"))
		default:
			g.step("clock %s %s", node, pick(g, "-30s", "30s", "-1h", "1h"))
		}
		g.step("wait %s", pick(g, "0s", "2s", "10s"))
		for range 1 + g.IntN(2) {
			g.change(name, s)
		}
		g.step("wait 22s")
		g.recoverAndDeploy(name)
	})
}

// blackout changes the cluster while a worker is off, and boots that worker while no manager answers.
func blackout(g *generator) {
	name, s := g.target()
	g.attend(func() {
		g.step("shoal node demote @%s.1", name)
		job := ""
		if g.oneIn(2) { // it is interrupted, and completes elsewhere
			job = fmt.Sprint("ops_report", g.nextRelease())
			g.step("begin shoal svc create --detach --name=%s --mode=replicated-job --network=none --constraint=node.name==@worker %s",
				job, program(Owner(name), Job, "ONCE=1", "START=4s"))
			g.step("finish")
			g.step("wait 2s")
		}
		g.step("unplug @worker")
		if job != "" {
			g.step("shoal svc update --constraint-rm=node.name==@worker %s", job)
		}
		for range 1 + g.IntN(2) {
			g.change(name, s)
		}
		g.step("unplug @worker+%d", 1+g.IntN(2))
		g.step("replug @worker")
		g.step("wait 12s")
		g.step(Recover)
		g.step("shoal node promote @worker")
		if job != "" {
			g.step("shoal svc rm %s", job)
		}
		g.recoverAndDeploy(name)
	})
}

// twins boots a copy of the single writer's machine beside the original.
func twins(g *generator) {
	name, s := g.target()
	g.attend(func() {
		switch node := "@" + ledger + ".1"; g.IntN(3) {
		case 0:
			g.step("copy %s", node)
		case 1:
			g.step("cut %s", node)
			fallthrough
		default:
			g.step("copy %s other-address", node)
		}
		g.step("wait %s", pick(g, "2s", "10s"))
		g.change(name, s)
		g.step("wait 35s")
		g.step(Recover)
	})
}

// reinstall gives a machine an empty data directory, and has it join as before.
func reinstall(g *generator) {
	g.step("poweroff %s", g.node())
	if g.oneIn(2) {
		g.update(g.web())
	}
	g.step("boot @down reinstalled")
	g.update(g.web())
}
