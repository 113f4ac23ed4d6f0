package play

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
)

// shared reports whether the user has asked for several replicas that write to one name.
func (s *state) shared(volume string) bool {
	return s.anyService(func(v service) bool { return v.role() == plan.Writer && v.volume(1) == volume && v.replicas() > 1 })
}

// writesTo reports whether a service writes to a volume, in one of the slots that days use.
func (v service) writesTo(volume string) bool {
	return v.role() != plan.Reader && v.role() != plan.Job &&
		slices.ContainsFunc([]int{1, 2, 3, 4}, func(slot int) bool { return v.volume(slot) == volume })
}

func (s *state) anyService(match func(service) bool) bool {
	for _, v := range s.services {
		if match(v) {
			return true
		}
	}
	return false
}

// told reports whether doctor warns of a volume, and the step's command has, if it waited.
func (t *turn) told(volume string) bool {
	return t.warns(volume) && (t.Fault() || t.Detached() || strings.Contains(t.result.Stderr, volume))
}

// abandoned reports whether the user has removed both the node and the service of a volume's data.
func (t *turn) abandoned(volume string) bool {
	d, written := t.now.data[volume]
	removed := t.now.nodes[d.node] == nil || t.removed[d.node] && !d.within(t.now.copies[volumeCopy{volume, d.node}])
	released := strings.Contains(t.result.Stderr, "has waited for "+volume+", and now starts without")
	remains := t.now.anyService(func(v service) bool { return v.writesTo(volume) && t.before.services[v.Spec.Name].Service != nil })
	return written && removed && (released || !remains)
}

// checkData checks that writers have the acknowledged records, and that these still exist (promises 1 and 4).
func (t *turn) checkData() {
	for volume, d := range t.now.data {
		if t.action == "volume rm" && t.result.Code == 0 && t.args[0] == volume && t.unplugged[volume] {
			t.forsaken[volume] = true // the user has given up what the disk has
		}
		if t.removed[d.node] = t.removed[d.node] || t.now.nodes[d.node] == nil; t.abandoned(volume) {
			t.forsaken[volume] = true
		}
		if t.forsaken[volume] {
			continue
		}
		writers := where(t.now.programs, func(p program) bool { return p.writes() && p.volume == volume })
		if t.now.shared(volume) { // such replicas fail over, as the manual says
			t.split[volume] = true
			t.forsaken[volume] = len(writers) > 0 && !slices.ContainsFunc(writers, func(p program) bool { return p.current })
			continue
		}
		for _, m := range t.now.starts {
			if m.writes() && m.volume == volume && !t.before.shared(volume) {
				writers = append(writers, m.program)
			}
		}
		if stale := where(writers, func(p program) bool { return !p.current }); len(stale) > 0 {
			if t.forsaken[volume] = true; !t.told(volume) || stale[0].role == plan.Job { // a job is over when the user hears of it
				why := t.circumstances(volume, d.node, stale[0])
				t.report("1/without-data", stale[0].service, why,
					"%s runs without what was written to %s on %s", stale[0], volume, d.node)
			}
		} else if !t.unplugged[volume] {
			t.checkKept(volume, d)
		}
	}
}

// circumstances returns who else writes to a volume, and why the node with its data couldn't take a program.
func (t *turn) circumstances(volume, node string, p program) facts {
	s, v := t.before, t.now.services[p.service]
	otherJob := s.anyService(func(o service) bool { return o.role() == plan.Job && o.Spec.Name != p.service && o.volume(1) == volume })
	return facts{
		"was-shared": t.split[volume], "disk-away": t.unplugged[volume],
		"shared-with-job": otherJob || p.role == plan.Job && t.now.anyService(func(o service) bool { return o.writesTo(volume) }),
		"data-node-off":   node == s.off, "data-node-inactive": node != s.off && !s.usable(node),
		"data-node-full": s.usable(node) && !s.takes(node, v),
	}
}

// checkJobs checks that a job has done its work when it counts as complete, and doesn't run again (promise 3).
func (t *turn) checkJobs() {
	for name, v := range t.now.services {
		was := t.before.services[name]
		ran := slices.ContainsFunc(t.now.starts, func(m moment) bool { return m.service == name })
		switch {
		case v.role() != plan.Job:
		case v.GetRuns() != nil && len(v.GetRuns().GetLast()) == 0 && ran:
			t.report("3/job-early", name, nil, "it has started before its time")
		case len(v.GetRuns().GetLast()) > 1:
			t.report("3/job-repeated", name, nil, "one command has started %d runs", len(v.GetRuns().GetLast()))
		case was.GetCompleted() > 0 && ran:
			t.report("3/job-repeated", name, nil, "it was complete, and has started again")
		case was.GetCompleted() == 0 && v.Completed > 0 && !ran:
			t.report("3/job-skipped", name, nil, "it counts as complete, and hasn't run")
		}
	}
}

// checkKept checks that a node has a volume's records, unless a user has removed a volume that no service needs.
func (t *turn) checkKept(volume string, d data) {
	if records, exists := t.now.copies[volumeCopy{volume, d.node}]; exists && d.within(records) {
		return
	}
	for c, records := range t.now.copies {
		if c.volume == volume && d.within(records) {
			t.witness.edit(func(truth *truth) { truth.data[volume] = data{truth.data[volume].records, c.node} })
			t.now.data[volume] = data{d.records, c.node}
			return
		}
	}
	needed := t.now.anyService(func(v service) bool { return v.owns(volume) })
	forced := slices.Contains(t.Words, "--force")
	removed := t.action == "volume rm" && (forced || !needed)
	pruned := t.action == "volume prune" && forced && !needed
	if !removed && !pruned {
		t.report("4/data-gone", volume, nil, "no node has what was written on %s", d.node)
	}
	t.witness.edit(func(truth *truth) { delete(truth.data, volume) })
}

// checkReaders checks that readers have the copy with the acknowledged records (promise 1).
func (t *turn) checkReaders() {
	for _, p := range t.now.programs {
		if v := p.volume; p.role == plan.Reader && !t.forsaken[v] && !t.split[v] && !t.now.shared(v) && !t.told(v) &&
			!t.abandoned(v) && !t.now.data[v].within(t.now.copies[volumeCopy{v, p.node}]) {
			t.report("1/without-data", p.service, nil, "%s doesn't see what was written to %s on %s", p, v, t.now.data[v].node)
		}
	}
}

// checkWriters checks that no writer has started on files that another had open (promise 2).
func (t *turn) checkWriters() {
	for _, m := range t.now.starts {
		for _, o := range m.others {
			asked := o.service == m.service && o.slot != m.slot || o.role == plan.Job || m.role == plan.Job
			if m.locked && o.writes() && o.volume == m.volume && o.node == m.node && !asked && !t.now.shared(m.volume) {
				t.report("2/two-writers", m.service, facts{"renamed": o.service != m.service}, "%s started while %s had %s open", m.program, o, m.volume)
			}
		}
	}
}
