package play

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
)

// This file is the observer (promises 11 and 12). It compares what commands have said with the programs that run, and
// with those that answer other tasks. It asks no manager.

// claim is what commands have said of a service. It holds until the next command for that service.
type claim struct {
	by       *errand
	release  string // the only one that may run; empty: any
	uniform  bool   // only one release may run
	replicas int    // at most so many may run; negative: any number
	removed  bool   // by a command that doesn't wait for its replicas
	complete bool   // it is a job, and must not start again
}

// removalTime is how long the replicas of a removed service may still run, without clients. 'svc rm' and --prune don't wait
// for their end, as in Swarm, and their nodes wait until the others have stopped sending connections, for up to 30 s.
const removalTime = 35 * time.Second

// judge checks a command that has just ended. all are the commands that may have overlapped with it.
func (t *turn) judge(ctx context.Context, e *errand, all []*errand) {
	e.judged = true
	t.tellWords(e)
	if e.Background {
		t.Logf("      %4.1fs, exit status %d: %s: %s", e.ended.Sub(e.began).Seconds(), e.result.Code, e.Step, lastLine(e.result.Stderr))
	} else {
		t.result = e.result
	}
	if e.result.TimedOut && t.spell != nil {
		t.report("3/command-hangs", e.action, nil, "%s: %s", e.Step, e.result.Stderr)
	}
	for name, w := range e.wishes {
		beside := e.beside(all, name)
		switch was := t.before.services[name]; {
		case e.denies():
			t.noteDenial(e, name, w)
		case !e.promises():
		case !w.remove && (was.canary() != nil || was.outside() || e.Flag("canary")+e.Flag("backend-add") != ""):
			// Two versions run on purpose, or servers outside answer.
		case slices.ContainsFunc(beside, func(o wish) bool { return o.replaces || o.remove }):
			t.checkPrevailed(e, name, w)
		default:
			t.checkRan(e, name, w, len(beside) == 0)
			t.claims[name] = t.claimOf(e, name, w, all)
		}
	}
	t.checkClaims(ctx)
}

// claimOf returns what a successful command says of a service, when no other has changed its version meanwhile.
func (t *turn) claimOf(e *errand, name string, w wish, all []*errand) claim {
	c := claim{by: e, release: w.release, uniform: w.replaces, replicas: w.replicas}
	c.removed = e.action == "svc rm" || w.remove && e.Has("--prune")
	if len(e.beside(all, name)) > 0 {
		c.replicas = -1
	}
	if failed := lastChange(all, e, name); e.action == "svc rollback" && failed != nil && failed.Has("--update-failure-action=pause") {
		c.release = failed.had[name]
	}
	c.complete = slices.ContainsFunc(t.witness.read().history, func(p program) bool { return p.service == name && p.role == plan.Job })
	return c
}

// lastChange returns the command that has changed a service's version, if it has failed and was the only one besides e.
func lastChange(all []*errand, e *errand, name string) *errand {
	changes := where(all, func(o *errand) bool {
		return o != e && !o.denies() && (o.wishes[name].replaces || o.wishes[name].remove)
	})
	if len(changes) != 1 || !changes[0].hasEnded() || changes[0].interrupted || changes[0].result.Change() != "pending" {
		return nil
	}
	return changes[0]
}

// checkRan checks that the version of a successful command has started, and hasn't crashed within its monitor.
func (t *turn) checkRan(e *errand, name string, w wish, alone bool) {
	if w.release == "" || e.had[name] == "" || w.replicas == 0 || !alone {
		return
	}
	runs := where(t.witness.read().all(), func(p program) bool { return p.service == name && p.release == w.release })
	if len(runs) == 0 {
		t.report("11/never-ran", name, nil, "%s hasn't started, and %q has exited with 0", w.release, e.Step)
	}
	// The margin is for the crash's way to the leader.
	life, err := time.ParseDuration(e.Flag("env-add=LIFE"))
	if monitor, _ := time.ParseDuration(e.Flag("update-monitor")); err == nil && t.spell != nil && life+2*time.Second <= monitor {
		t.report("11/crash-ignored", name, nil, "%s crashes within its monitor, and %q has exited with 0", w.release, e.Step)
	}
}

// checkPrevailed checks a successful command whose work another may have undone since. At some moment, no other
// version than its own must have run.
func (t *turn) checkPrevailed(e *errand, name string, w wish) {
	rivals := where(t.witness.read().all(), func(p program) bool {
		return w.release != "" && p.service == name && p.release != w.release && t.connected(p.node)
	})
	moments := []time.Time{e.began}
	for _, p := range rivals {
		if p.left.After(e.began) {
			moments = append(moments, p.left)
		}
	}
	if !slices.ContainsFunc(moments, func(at time.Time) bool {
		return !slices.ContainsFunc(rivals, func(p program) bool { return p.started.Before(at) && (p.serves() || p.left.After(at)) })
	}) {
		t.report("11/never-prevailed", name, nil, "other versions than %s have run all the time, and %q has exited with 0", w.release, e.Step)
	}
}

// noteDenial remembers the release of an update that has said "change":"none".
func (t *turn) noteDenial(e *errand, name string, w wish) {
	if e.action == "svc update" && w.release != "" {
		t.denied[[2]string{name, w.release}] = e
	}
}

// checkClaims asks for each service with a claim, from a task on each connected node, and looks at these nodes' programs.
func (t *turn) checkClaims(ctx context.Context) {
	for _, name := range slices.Sorted(maps.Keys(t.claims)) {
		c := t.claims[name]
		for from, answers := range t.ask(ctx, name) {
			t.checkClaim(name, c, "answers", fmt.Sprint("a task on ", from, " gets answers from"), answers)
		}
		now := t.witness.read()
		t.checkClaim(name, c, "runs", "the connected nodes run", where(now.programs, func(p program) bool {
			return p.service == name && p.serves() && t.connected(p.node)
		}))
		for _, p := range now.all() {
			if c.complete && p.service == name && p.started.After(c.by.ended) {
				t.report("11/job-repeated", name, nil, "%s has started after %q had exited with 0", p, c.by.Step)
			}
		}
	}
	for _, p := range t.witness.read().all() {
		if e := t.denied[[2]string{p.service, p.release}]; e != nil {
			t.report("11/changed-despite-error", p.service, nil, "%s has run %s, and %q has said: %s", p, p.release, e.Step, lastLine(e.result.Stderr))
		}
	}
}

func (t *turn) checkClaim(name string, c claim, how, phrase string, programs []program) {
	var texts, slots []string
	for _, p := range programs {
		texts, slots = append(texts, fmt.Sprint(p, " ", p.release)), append(slots, p.slot)
	}
	slices.Sort(slots)
	kind, want, releases := "", cmp.Or(c.release, "one version"), releasesOf(programs, name)
	switch {
	case c.removed && how == "runs" && time.Since(c.by.ended) < removalTime:
		return
	case c.replicas >= 0 && len(slices.Compact(slots)) > c.replicas:
		kind, want = "11/removed-"+how, fmt.Sprint("at most ", c.replicas)
	case c.uniform && len(releases) > 1, c.release != "" && len(releases) > 0 && releases[0] != c.release:
		kind = "11/wrong-version-" + how
	default:
		return
	}
	t.report(kind, name, nil, "%s after %q has exited with 0, %s %q, want %s", time.Since(c.by.ended).Round(time.Millisecond), c.by.Step, phrase,
		texts, want)
	delete(t.claims, name)
}

// ask returns the programs that answer at a service's name, by the connected node that has asked.
func (t *turn) ask(ctx context.Context, name string) map[string][]program {
	answers := map[string][]program{}
	for _, client := range t.witness.read().programs {
		if !client.healthy || !t.connected(client.node) || answers[client.node] != nil {
			continue
		}
		ids := t.world.Ask(ctx, world.Client{Node: t.world.Node(client.node), Task: client.task, PID: client.pid}, name)
		if found := where(t.witness.read().programs, func(p program) bool { return p.serves() && slices.Contains(ids, p.task) }); len(found) > 0 {
			answers[client.node] = found
			t.answered += len(found)
		}
	}
	return answers
}

// releasesOf returns the different releases with which a service's programs serve.
func releasesOf(programs []program, service string) (releases []string) {
	for _, p := range programs {
		if p.service == service && p.serves() && !slices.Contains(releases, p.release) {
			releases = append(releases, p.release)
		}
	}
	return releases
}

// checkRolledBack checks, at rest after a spell without faults, that an update which was rolled back has left only the
// version before it.
func (t *turn) checkRolledBack() {
	for name := range t.now.services {
		e := lastChange(t.ended.errands, nil, name)
		if e == nil || len(t.ended.harmed) > 0 || e.had[name] == "" || !e.Has("--update-failure-action=rollback") ||
			!strings.Contains(lastLine(e.result.Stderr), " roll") {
			continue
		}
		if runs := releasesOf(t.now.programs, name); slices.ContainsFunc(runs, func(r string) bool { return r != e.had[name] }) {
			t.report("11/good-version-lost", name, nil, "it runs %s, want only %s: %q has said %s", runs, e.had[name], e.Step, lastLine(e.result.Stderr))
		}
	}
}

// checkSingles checks that no two single writers write at once, and that one on a connected node goes on.
func (t *turn) checkSingles() {
	now := t.witness.read()
	for _, pair := range now.rivals {
		t.report("12/two-writers", pair[0].service, nil, "%s wrote while %s did", pair[0], pair[1])
	}
	s := t.spell
	for _, p := range now.history {
		if s == nil || s.leaderless || p.role != plan.Single || !t.connected(p.node) || t.before.services[p.service].task(p) == nil {
			continue
		}
		if !slices.ContainsFunc(s.errands, func(e *errand) bool { _, names := e.wishes[p.service]; return names || e.action == "node update" }) {
			t.report("12/writer-stopped", p.service, nil, "%s has stopped, though its node and most managers are well", p)
		}
	}
}

// checkSpellOutcome checks, at rest after a spell, that no removal or scale which has said "change":"none" took effect.
func (t *turn) checkSpellOutcome() {
	for _, e := range where(t.ended.errands, (*errand).denies) {
		for name, w := range e.wishes {
			was, is := t.before.services[name], t.now.services[name]
			others := slices.ContainsFunc(t.ended.errands, func(o *errand) bool { _, names := o.wishes[name]; return names && !o.denies() })
			if !others && (was.replicas() != is.replicas() || w.remove && was.GetId() != is.GetId()) {
				t.report("11/changed-despite-error", name, nil, "%q has said: %s", e.Step, lastLine(e.result.Stderr))
			}
		}
	}
}
