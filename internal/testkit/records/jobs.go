package records

import "slices"

// This file judges the runs of jobs.

// ask is a user's wish that each slot of a job runs to its end once.
type ask struct {
	job, version string
	done         map[string]bool // by slot
}

// Ask notes that a command may start a job: it creates the job, changes its definition, or asks for a run. With a
// version, it asks only for programs with that RELEASE. Call Ask before the command.
func (o *Observer) Ask(job, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.asks = append(o.asks, &ask{job, version, map[string]bool{}})
}

// startJob judges a start by the last ask that fits it. A run that hasn't finished may be tried again.
func (o *Observer) startJob(p *program) {
	for _, a := range slices.Backward(o.asks) {
		if a.job != p.service || a.version != "" && a.version != p.version {
			continue
		}
		if a.done[p.slot] {
			o.report(Unasked, p, nil, map[string]bool{}, "%s runs again, in a version that had finished", p)
		}
		p.ask = a
		return
	}
	o.report(Unasked, p, nil, map[string]bool{}, "%s runs, and nobody has asked for its version", p)
}

// finish counts a run, unless the managers may not hear of it.
func (o *Observer) finish(p *program) {
	if p.ask != nil && !p.stranded {
		p.ask.done[p.slot] = true
		o.finished = append(o.finished, p)
	}
}
