package plan

import (
	"fmt"
	"strings"
)

// This file has what keeps a node from taking replicas.

// troubles befall a node, and end some steps later.
var troubles = []func(g *generator, node string){(*generator).switchOff, (*generator).replace, (*generator).fill, (*generator).drain}

// maybeTrouble often has a trouble befall the node that the next steps are about.
func (g *generator) maybeTrouble(node string) {
	if !g.oneIn(3) {
		pick(g, troubles...)(g, node)
	}
}

func powerOff(g *generator)    { g.switchOff(g.node()) }
func replaceNode(g *generator) { g.replace(g.node()) }
func fill(g *generator)        { g.fill(g.node()) }
func drain(g *generator)       { g.drain(g.node()) }

// outage switches a node off, unless one is off. It reports whether it has.
func (g *generator) outage(node string) bool {
	if g.down {
		return false
	}
	g.down = true
	g.step("poweroff %s", node)
	return true
}

func (g *generator) boot() {
	g.step("boot @down %s", pick(g, "", "", "without-disk"))
	g.down = false
}

func (g *generator) switchOff(node string) {
	if g.outage(node) {
		g.later(g.boot)
	}
}

func (g *generator) replace(node string) {
	if g.outage(node) {
		g.later(func() {
			g.step("shoal node demote @down")
			g.step("shoal node rm --force @down")
			g.soon(g.boot)
		})
	}
}

// fill leaves a node no room: a service reserves the rest of its CPUs.
func (g *generator) fill(node string) {
	name := fmt.Sprint("ops_ballast", g.nextRelease())
	g.admin("svc create --name=%s --network=none --constraint=node.name==%s --reserve-cpu=%s --update-order=stop-first %s",
		name, node, Room, program(Teams[0], Stateless))
	g.later(func() { g.admin("svc rm %s", name) })
}

func (g *generator) drain(node string) {
	if g.drained == 2 {
		return
	}
	g.drained++
	g.step("%s node update --availability=%s %s", pick(g, "shoal", "shoal", "lose-answer shoal", "docker"),
		pick(g, "drain", "drain", "drain", "pause"), node)
	g.later(func() {
		g.drained--
		g.step("shoal node update --availability=active @inactive")
	})
}

// powerCut switches one, two or all nodes off at once, and boots them in any order. One of them may be a worker.
func powerCut(g *generator) {
	first, worker := g.node(), !g.down && g.oneIn(4)
	order := []string{first, first + "+1", first + "+2"}
	g.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	if worker {
		g.step("shoal node demote %s", first)
	}
	g.step("powercut %s %s", pick(g, "", "--slowly", "--slowly"), strings.Join(order[:pick(g, 1, 2, 3, 3, 3)], " "))
	if worker {
		g.step("shoal node promote @worker")
	}
}
