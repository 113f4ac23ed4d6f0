package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// generator writes a day. It remembers only enough to make most steps useful. It can't know where replicas run, so it
// names nodes by what they have, like @shop_db.1.
type generator struct {
	*rand.Rand
	day     Day
	stacks  []Stack // as their teams have edited them
	release int
	pending []func() // what ends a state that doesn't last, like a canary or a node's absence
	down    bool     // a node is off
	drained int
	floats  bool // the floating address exists
	lan     bool // and so does the network on the LAN
}

// Generate returns the day of a seed, with at least the given number of steps. Each day has only a few services and
// habits, because rare combinations are then common on some days. A rough day has its own length.
func Generate(seed uint64, steps int) Day {
	g := newGenerator(seed)
	if seed >= FirstData {
		g.dataDay(steps, seed >= FirstStandby)
		return g.day
	}
	for _, team := range Teams[:1+g.IntN(len(Teams))] {
		s := Stack{Team: team, Services: map[string]Service{}, Reserves: g.oneIn(2), Routed: g.oneIn(4)}
		for range 3 - 2*len(g.stacks) {
			g.addService(s)
		}
		g.stacks = append(g.stacks, s)
		if seed < FirstRough || len(g.stacks) > 1 {
			g.deploy(s)
		}
	}
	if seed >= FirstRough {
		g.roughDay()
		return g.day
	}
	today := g.Perm(len(habits))[:5]
	for len(g.day.Steps) < steps {
		if len(g.pending) > 0 && g.oneIn(2) {
			g.next()
		} else if g.oneIn(10) {
			pick(g, habits...)(g)
		} else {
			habits[pick(g, today...)](g)
		}
	}
	if seed%4 == 0 { // it is no habit, because another habit would change the days of all seeds
		rollStackBack(g)
	}
	if seed%5 == 1 {
		stopService(g)
	}
	if seed%5 == 3 {
		decrypt(g)
	}
	return g.day
}

func newGenerator(seed uint64) *generator {
	return &generator{Rand: rand.New(rand.NewPCG(seed, 0)), day: Day{Files: map[string]Stack{}}}
}

// next adds the steps that have waited longest.
func (g *generator) next() {
	do := g.pending[0]
	g.pending = g.pending[1:]
	do()
}

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) later(do func()) { g.pending = append(g.pending, do) }

// soon does something now or later, so before or after the end of what has just begun.
func (g *generator) soon(do func()) {
	if g.oneIn(2) {
		do()
	} else {
		g.later(do)
	}
}

// step adds a line.
func (g *generator) step(format string, args ...any) {
	g.day.Steps = append(g.day.Steps, ParseStep(fmt.Sprintf(format, args...)))
}

// command adds a command of shoal, by root or by the team that owns the object.
func (g *generator) command(object, format string, args ...any) {
	g.step("%sshoal %s", pick(g, "", "", "lose-answer ", as(object), as(object)), fmt.Sprintf(format, args...))
}

// admin adds a command of shoal by root.
func (g *generator) admin(format string, args ...any) {
	g.step("%sshoal %s", pick(g, "", "", "", "lose-answer "), fmt.Sprintf(format, args...))
}

// program returns the last words of a 'svc create' whose replicas report to the witness.
func program(team string, role Role, env ...string) string {
	return fmt.Sprintf("--mount=type=bind,source=%s,target=/witness,readonly --restart-delay=100ms --env=ROLE=%s --env=%s %s",
		WitnessDir, role, strings.Join(slices.Concat(identity, env), " --env="), Image(team))
}

// serviceCommand adds a command that both shoal and docker have.
func (g *generator) serviceCommand(verb, flags, service string) {
	if g.oneIn(4) {
		g.step("%sdocker service %s --detach %s %s", pick(g, "", as(service)), verb, flags, service)
	} else {
		g.command(service, "svc %s %s %s %s", verb, pick(g, "", "", "", "--detach"), flags, service)
	}
}

// Owner returns the team of a stack, a service or a volume.
func Owner(name string) string {
	team, _, _ := strings.Cut(name, "_")
	return team
}

func as(object string) string { return "as=" + Owner(object) + " " }

// rival returns the team that doesn't own an object.
func rival(object string) string { return Teams[1-slices.Index(Teams, Owner(object))] }

func (g *generator) stack() Stack { return pick(g, g.stacks[0], pick(g, g.stacks...)) }

// service returns the name of a service. It has one of the roles if the chosen stack has such a service.
func (g *generator) service(roles ...Role) (string, Service) {
	s := g.stack()
	names := slices.DeleteFunc(s.names(), func(n string) bool { return !slices.Contains(roles, s.Services[n].Role) })
	if len(names) == 0 {
		names = s.names()
	}
	name := pick(g, names...)
	return s.Team + "_" + name, s.Services[name]
}

func (g *generator) replica() string {
	name, s := g.service()
	return fmt.Sprintf("%s.%d", name, 1+g.IntN(s.Replicas))
}

func (g *generator) volume() string {
	name, s := g.service(Writer, Member)
	if s.Role == Member {
		return fmt.Sprintf("%s_part%d", Owner(name), 1+g.IntN(s.Replicas))
	}
	return Owner(name) + "_data"
}

func (g *generator) node() string {
	return "@" + pick(g, g.replica(), g.replica(), g.replica(), "leader")
}

func (g *generator) nextRelease() int {
	g.release++
	return g.release
}

// addService tries to add a service. A stack has at most one of each role, and its writer comes before its reader.
func (g *generator) addService(s Stack) {
	has := func(r Role) bool {
		return slices.ContainsFunc(s.names(), func(n string) bool { return s.Services[n].Role == r })
	}
	name, v := "db", Service{Role: pick(g, Stateless, Writer, Writer, Member), Replicas: 1, Parallelism: 1}
	switch {
	case v.Role == Stateless:
		name, v.Replicas, v.Parallelism, v.StopFirst = "web", 2+g.IntN(2), pick(g, 1, 1, 2), g.oneIn(2)
	case v.Role == Member:
		name, v.Replicas = "queue", 3
	case has(Writer):
		name, v.Role = "backup", Reader
	}
	if !has(v.Role) {
		s.Services[name] = v
	}
}

// save adds a stack's file as it is now, and returns its name.
func (g *generator) save(s Stack) string {
	file := fmt.Sprintf("%s-%d.yml", s.Team, len(g.day.Files)+1)
	g.day.Files[file] = s.clone()
	return file
}

func (g *generator) deploy(s Stack) {
	file := g.save(s)
	if g.oneIn(3) {
		g.step("%sdocker stack deploy --prune -c %s %s", pick(g, "", as(s.Team)), file, s.Team)
	} else {
		g.command(s.Team, "stack deploy --prune -c %s %s", file, s.Team)
	}
}
