package records

import (
	"slices"
	"time"
)

// This file has what users say. Only a command that Shoal hasn't refused says something.

// words are the user's permissions. They excuse earlier findings too, because a command acts before it returns, and they
// last, because a rollback can bring a setting back.
type words struct {
	overlapping, disposable []string // services
	givenUp                 []string // names of data
	failovers               []failover
}

// failover gives up what was written to some data between two times.
type failover struct {
	name     string
	from, to time.Time
}

// FailOver ends the promise for what has been written to a volume since the moment of its standby.
func (o *Observer) FailOver(name string, moment time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.words.failovers = append(o.words.failovers, failover{name, moment, time.Now()})
}

// failedOver reports whether failovers have given up all records that a finding is about.
func (w *words) failedOver(f Finding) bool {
	return len(f.lacks) > 0 && !slices.ContainsFunc(f.lacks, func(r record) bool {
		return !slices.ContainsFunc(w.failovers, func(o failover) bool { return o.name == f.data.name && r.at.After(o.from) && r.at.Before(o.to) })
	})
}

// MayOverlap lets two tasks write to a service's files at once: the order start-first, or single-writer: false.
// Several replicas on the same files need no word.
func (o *Observer) MayOverlap(service string) { o.say(&o.words.overlapping, service) }

// MayStartEmpty lets a service do without its data: on-missing-volume: empty.
func (o *Observer) MayStartEmpty(service string) { o.say(&o.words.disposable, service) }

// GiveUp ends the promise for a volume that the user has removed, or replaced by a backup.
func (o *Observer) GiveUp(name string) { o.say(&o.words.givenUp, name) }

func (o *Observer) say(list *[]string, word string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	*list = append(*list, word)
}

// GiveUpNode is GiveUp for all that has been written on a node.
func (o *Observer) GiveUpNode(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range o.data {
		if slices.ContainsFunc(d.users, func(p *program) bool { return p.writes && p.node == node }) {
			o.words.givenUp = append(o.words.givenUp, d.name)
		}
	}
}

// Remove notes the removal of the services that match. Their data without a name goes with them.
func (o *Observer) Remove(match func(service string) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range o.data {
		if p := d.users[0]; p.mount.unnamed() && match(p.service) {
			d.left, d.removed = true, true
		}
	}
}

func (w *words) excuse(f Finding) bool {
	d := f.data
	said := func(services []string) bool {
		return slices.ContainsFunc(d.users, func(p *program) bool { return p.writes && slices.Contains(services, p.service) })
	}
	if w.failedOver(f) {
		return true
	}
	switch f.Kind {
	case Missing:
		return slices.Contains(w.givenUp, d.name) || said(w.disposable) || slices.Contains(w.disposable, f.Service)
	case Gone:
		return slices.Contains(w.givenUp, d.name) || said(w.disposable)
	case TwoWriters:
		return d.replicated || said(w.overlapping)
	default:
		return false
	}
}
