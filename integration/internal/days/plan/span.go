package plan

// Upgrade is the step in which a cluster gets today's version.
const Upgrade = "upgrade"

// oldHabits are what the users of every release with users could do.
var oldHabits = []func(*generator){
	editStack, scale, update, update, rollBack, moveVolume, exportVolume, drain, crash, job,
	updateWhileDown, updateWhileDown, cleanImages,
}

// Spanning returns the day of a seed with an Upgrade in its first half.
func Spanning(seed uint64, steps int) Day {
	g := newGenerator(seed)
	s := Stack{Team: Teams[0], Services: map[string]Service{}}
	for range 6 {
		g.addService(s)
	}
	for _, name := range s.names() {
		switch v := s.Services[name]; v.Role {
		case Reader:
			v.Replicas = pick(g, 1, 3, 3)
			s.Services[name] = v
		case Stateless:
			v.Replicas, v.OnePerNode = 3, g.oneIn(2)
			v.StopFirst = v.StopFirst || v.OnePerNode
			s.Services[name] = v
		default:
		}
	}
	g.stacks = []Stack{s}
	g.deploy(s)
	g.live(oldHabits, 1+g.IntN(steps/2))
	for g.down {
		g.next()
	}
	g.step(Upgrade)
	g.live(oldHabits, steps)
	// Releases could apply a change twice if its answer was lost.
	for i := range g.day.Steps {
		g.day.Steps[i].LoseAnswer = false
	}
	return g.day
}

// live adds steps until the day has so many.
func (g *generator) live(habits []func(*generator), steps int) {
	for len(g.day.Steps) < steps {
		if len(g.pending) > 0 && g.oneIn(2) {
			g.next()
		} else {
			pick(g, habits...)(g)
		}
	}
}

// updateWhileDown gives a service a new release while the node of a replica is off.
func updateWhileDown(g *generator) {
	name, _ := g.service()
	if g.outage("@" + name + ".1") {
		g.step("docker service update --detach --env-add=RELEASE=r%d %s", g.nextRelease(), name)
		g.step("boot @down")
		g.down = false
	}
}

// cleanImages gives all services the next image, and removes the one before, as a pipeline does.
func cleanImages(g *generator) {
	s := g.stacks[0]
	for _, name := range s.names() {
		g.step("shoal svc update --image=%s %s", NextImage(s.Team), s.Team+"_"+name)
	}
	g.step("docker image rm %s", Image(s.Team))
	g.step("shoal image load --all-nodes --input=%s-1.tar", s.Team)
}
