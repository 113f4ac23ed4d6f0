package records

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// Mount is a kind of place for a program's records. A program has it in its variable MOUNT.
type Mount string

// The kinds of mounts.
const (
	Volume     Mount = "volume"      // a named volume; the default
	External   Mount = "external"    // one that a stack file doesn't own
	PerReplica Mount = "per-replica" // a named volume for each slot
	Anonymous  Mount = "anonymous"   // a volume without a name
	Image      Mount = "image"       // the image's VOLUME
	Covered    Mount = "covered"     // the image's VOLUME, below a named volume
	Directory  Mount = "directory"   // a bind mount of a node's own directory
	Relative   Mount = "relative"    // the same, by a path beside the stack file
	NFS        Mount = "nfs"         // a volume on a file server
	Share      Mount = "share"       // a bind mount of a directory that all nodes share
	Host       Mount = "host"        // a file of a host task
)

// Mounts are all kinds.
var Mounts = []Mount{Volume, External, PerReplica, Anonymous, Image, Covered, Directory, Relative, NFS, Share, Host}

// unnamed reports whether the data goes with its service.
func (m Mount) unnamed() bool { return m == Anonymous || m == Image }

// Kind is a way to break a promise.
type Kind string

// The kinds of findings.
const (
	Missing    Kind = "record-missing" // a program doesn't find an acknowledged record
	Gone       Kind = "record-gone"    // no disk has one
	TwoWriters Kind = "written-at-once"
	Unasked    Kind = "job-unasked"
)

// Finding is a broken promise.
type Finding struct {
	Kind    Kind
	Service string
	// Facts tell findings of one kind apart: the Mount, and any of "compose", "reader", "job", "replicas", "other-service",
	// "other-node" and "node-away".
	Facts []string
	Text  string

	data  *data // nil for a job
	lacks []record
}

func (f Finding) String() string { return fmt.Sprintf("%s %v: %s", f.Kind, f.Facts, f.Text) }

// program is one run of a task, as its variables describe it.
type program struct {
	service, slot, node string // SERVICE, SLOT and NODE
	version             string // RELEASE
	mount               Mount
	writes, job         bool // DATA=rw, ONCE=1
	compose             bool // COMPOSE=1: its user expects Compose's rules

	name     string // VOLUME: the data that its user means it to have; empty: none
	data     *data  // set by its first read
	reported int    // the number of its last report
	stopping bool
	stranded bool // its node has been away at its last report, or since
	ask      *ask // of a job: what it runs for
}

func (p *program) String() string { return fmt.Sprintf("%s.%s on %s", p.service, p.slot, p.node) }

// Observer takes the reports of all programs. The zero value is ready, and safe for concurrent use.
type Observer struct {
	mu       sync.Mutex
	reports  int
	programs map[string]*program // by app.Report.Run
	data     []*data             // oldest first
	asks     []*ask              // oldest first
	words    words
	away     []string   // the nodes that faults have concerned since the last rest
	finished []*program // the jobs that have finished since then
	causes   map[cause]bool
	found    []Finding // since the last call of Findings
}

// Note takes a program's report. The program must wait until Note returns.
func (o *Observer) Note(r app.Report) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reports++
	if r.Event == app.Started {
		o.start(r)
	}
	p := o.programs[r.Run]
	p.stranded = slices.Contains(o.away, p.node)
	switch r.Event {
	case app.Read:
		o.read(p, r.Records)
	case app.Wrote:
		o.wrote(p, r.Records[0])
	case app.Stopping:
		p.stopping = true
	case app.Done:
		o.finish(p)
	default:
	}
	p.reported = o.reports
}

func (o *Observer) start(r app.Report) {
	e := r.Env
	p := &program{
		service: e["SERVICE"], slot: e["SLOT"], node: e["NODE"], version: e["RELEASE"], name: e["VOLUME"],
		mount: cmp.Or(Mount(e["MOUNT"]), Volume), writes: e["DATA"] == "rw", job: e["ONCE"] == "1", compose: e["COMPOSE"] == "1",
	}
	if o.programs == nil {
		o.programs, o.causes = map[string]*program{}, map[cause]bool{}
	}
	o.programs[r.Run] = p
	if p.job {
		o.startJob(p)
	}
}

// Away notes that a fault concerns some nodes, so that the managers may take them for dead. It lasts until Rest.
func (o *Observer) Away(nodes ...string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.away = append(o.away, nodes...)
	for _, p := range o.programs {
		p.stranded = p.stranded || slices.Contains(nodes, p.node)
	}
	for _, p := range o.finished {
		if p.stranded { // the managers may not have heard of its end
			delete(p.ask.done, p.slot)
		}
	}
}

// Rest notes that the managers know what each running node does.
func (o *Observer) Rest() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.away, o.finished = nil, nil
}

// cause tells a new finding from the lasting effect of an earlier one.
type cause struct {
	kind    Kind
	service string   // that the finding is about
	program *program // whose records are missing, or that shouldn't have run
}

// isNew reports whether a cause comes for the first time.
func (o *Observer) isNew(c cause) bool {
	seen := o.causes[c]
	o.causes[c] = true
	return !seen
}

func (o *Observer) report(kind Kind, p *program, d *data, facts map[string]bool, format string, args ...any) {
	f := Finding{Kind: kind, Service: p.service, Text: fmt.Sprintf(format, args...), data: d}
	if d != nil {
		f.Facts = []string{string(p.mount)}
		facts["reader"], facts["replicas"] = !p.writes, d.replicated
	}
	facts["compose"], facts["job"] = p.compose, p.job
	for fact, holds := range facts {
		if holds {
			f.Facts = append(f.Facts, fact)
		}
	}
	slices.Sort(f.Facts)
	o.found = append(o.found, f)
}

// Findings returns the new findings that no word of the user excuses. Call it when the commands so far have ended, and
// the observer has their words.
func (o *Observer) Findings() []Finding {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := slices.DeleteFunc(o.found, o.words.excuse)
	o.found = nil
	return found
}

// Records returns how many records have been acknowledged in each kind of mount.
func (o *Observer) Records() map[Mount]int {
	o.mu.Lock()
	defer o.mu.Unlock()
	counts := map[Mount]int{}
	for _, d := range o.data {
		for _, r := range d.records {
			counts[r.by.mount]++
		}
	}
	return counts
}
