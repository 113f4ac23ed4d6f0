package records

import (
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// This file judges what programs read, and what the disks have.

// data is what all programs with one VOLUME have written, on whichever copy.
type data struct {
	name       string
	records    []record
	users      []*program // that have read it
	replicated bool       // several slots of one service have written to it
	left       bool       // later programs with its name have other data
	removed    bool       // it has gone with its service
}

// record is an acknowledged one.
type record struct {
	text   string
	report int // the number of the report that has acknowledged it
	by     *program
	at     time.Time
}

// missing returns the records that were acknowledged before a report, and that a list lacks.
func (d *data) missing(before int, list []string) (lacks []record) {
	has := map[string]bool{}
	for _, text := range app.Numbered(list) {
		has[text] = true
	}
	for _, r := range d.records {
		if r.report <= before && !has[r.text] {
			lacks = append(lacks, r)
		}
	}
	return lacks
}

// join gives a program its data, by what it has found at its start.
func (o *Observer) join(p *program, found []string) {
	i := slices.IndexFunc(o.data, func(d *data) bool { return d.name == p.name && !d.left })
	if i >= 0 && o.data[i].failsOver(p, found) {
		o.data[i].left, i = true, -1
	}
	if i < 0 {
		o.data, i = append(o.data, &data{name: p.name}), len(o.data)
	}
	d := o.data[i]
	d.replicated = d.replicated || slices.ContainsFunc(d.users, func(u *program) bool {
		return p.writes && u.service == p.service && u.slot != p.slot
	})
	p.data, d.users = d, append(d.users, p)
}

// failsOver reports whether a program starts afresh, and may. Outside of Compose, data without a name doesn't keep a
// replica waiting for a dead node. It must stay on that node's disk.
func (d *data) failsOver(p *program, found []string) bool {
	if !p.mount.unnamed() || p.compose {
		return false
	}
	last := d.users[len(d.users)-1]
	return last.stranded && last.node != p.node && len(d.missing(p.reported, found)) > 0
}

func (o *Observer) wrote(p *program, text string) {
	if p.data != nil {
		p.data.records = append(p.data.records, record{text, o.reports, p, time.Now()})
	}
}

// read judges a whole file. The program has begun to read it after its last report.
func (o *Observer) read(p *program, list []string) {
	if p.name == "" {
		return
	}
	if p.data == nil {
		o.join(p, list)
	}
	o.checkTurns(list)
	if p.stopping { // it serves nobody
		return
	}
	if lacks := o.news(Missing, p.service, p.data.missing(p.reported, list)); len(lacks) > 0 {
		by := lacks[0].by
		o.report(Missing, p, p.data, between(p, by), "%s lacks %d records of %s, first %s by %s", p, len(lacks), p.name, lacks[0].text, by)
		o.found[len(o.found)-1].lacks = lacks
	}
}

// news returns the missing records of the writers that no finding about a service has had yet.
func (o *Observer) news(kind Kind, service string, lacks []record) []record {
	fresh := map[*program]bool{}
	return slices.DeleteFunc(lacks, func(r record) bool {
		fresh[r.by] = fresh[r.by] || o.isNew(cause{kind, service, r.by})
		return !fresh[r.by]
	})
}

// between returns the facts about a program and an earlier one.
func between(p, earlier *program) map[string]bool {
	return map[string]bool{"other-service": p.service != earlier.service, "other-node": p.node != earlier.node, "node-away": earlier.stranded}
}

// checkTurns finds a program that has written to a file before and after another one. The file's order needs no clock.
func (o *Observer) checkTurns(list []string) {
	var writers []*program // by their first records
	for _, text := range app.Numbered(list) {
		p := o.programs[app.RunOf(text)]
		if p == nil || p.data == nil || p.job { // a job writes beside the service whose data its user has given it
			continue
		}
		at := slices.Index(writers, p)
		if at < 0 {
			writers = append(writers, p)
			continue
		}
		for _, later := range writers[at+1:] {
			if o.isNew(cause{TwoWriters, later.service, later}) {
				o.report(TwoWriters, later, later.data, between(later, p), "%s has written to %s while %s did", later, later.name, p)
			}
		}
	}
}

// CheckDisks wants each acknowledged record in some file below the directories, whether its machine is on or off.
func (o *Observer) CheckDisks(dirs ...string) {
	o.mu.Lock()
	before := o.reports
	o.mu.Unlock()
	// A file that moves during one search is there for the other.
	list := slices.Concat(search(dirs), search(dirs))
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range o.data {
		if lacks := o.news(Gone, "", d.missing(before, list)); len(lacks) > 0 && !d.removed {
			by := lacks[0].by
			o.report(Gone, by, d, map[string]bool{"node-away": by.stranded}, "no disk has %d records of %s, first %s by %s",
				len(lacks), d.name, lacks[0].text, by)
			o.found[len(o.found)-1].lacks = lacks
		}
	}
}

// search returns the lines of all data files below some directories. It leaves out what goes while it reads.
func search(dirs []string) (list []string) {
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
			if err == nil && e.Name() == path.Base(app.DataFile) {
				list = append(list, app.Records(name)...)
			}
			return nil
		})
	}
	return list
}
