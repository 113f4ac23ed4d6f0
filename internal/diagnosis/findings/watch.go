package findings

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/spec"
)

// Task is a task of this node whose program has started, in a network namespace of its own.
type Task struct {
	ID, Netns   string
	Service     string // ID of the service whose replica or backend it is; empty: none
	Status      spec.TaskStatus
	Attachments []spec.Attachment // with the addresses that it has
	Ports       []spec.Port       // its own published ones
	// Damage finds out, by the ID, whether the task has cut itself off; nil: it can't do that.
	Damage func(id string) *Finding
}

// Assigned is what the managers have told a node.
type Assigned struct {
	Index    uint64 // changes with the lists
	Networks []spec.Network
	Services *spec.Catalog
}

const (
	// hold is how long a finding must last to be more than the gap between two of a program's system calls.
	hold = time.Second
	// A look costs about a millisecond, and a node may have hundreds of tasks. So the time between looks grows while
	// nothing changes.
	maxPause       = 30 * time.Second
	maxFaultyPause = 3 * time.Second
	// lookTime bounds the reading in one call of Look, whose caller also tells the managers that the node lives.
	lookTime = 50 * time.Millisecond
	// MaxReported is how many findings a node reports.
	MaxReported = 200
)

// Watch follows where the programs of a node's tasks listen. The zero value is ready.
type Watch struct {
	mu       sync.Mutex
	index    uint64
	networks map[string]*spec.Network
	services *spec.Catalog
	tasks    map[string]*watched
}

// watched is what is known of one task.
type watched struct {
	seen    sight
	started time.Time
	since   time.Time // of the last change
	due     time.Time
	finding *Finding // is replaced, never changed
}

// sight has what calls for a new look when it changes.
type sight struct {
	status          spec.TaskStatus
	service         uint64 // its version
	networks, ports int
}

// Look reads the sockets of the tasks that are due, and returns the findings by the tasks' IDs.
func (w *Watch) Look(r Reader, a Assigned, tasks []Task, now time.Time) map[string]*Finding {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.assign(a)
	next := make(map[string]*watched, len(tasks))
	var due []*Task
	for i := range tasks {
		t := &tasks[i]
		x := w.tasks[t.ID]
		if x == nil || x.seen.status.Run != t.Status.Run {
			x = &watched{started: time.UnixMilli(min(t.Status.At, now.UnixMilli()))}
		}
		s := sight{status: t.Status, networks: len(t.Attachments), ports: len(t.Ports)}
		if svc := w.services.Get(t.Service); svc != nil {
			s.service = svc.Version
		}
		if s != x.seen {
			x.seen, x.due = s, time.Time{}
		}
		if next[t.ID] = x; !now.Before(x.due) {
			due = append(due, t)
		}
	}
	w.tasks = next
	slices.SortFunc(due, func(a, b *Task) int { return next[a.ID].due.Compare(next[b.ID].due) })
	began := time.Now()
	for _, t := range due {
		if time.Since(began) > lookTime {
			break
		}
		w.look(r, t, now)
	}
	return w.found()
}

// assign indexes the managers' lists.
func (w *Watch) assign(a Assigned) {
	if w.networks != nil && w.index == a.Index {
		return
	}
	w.index, w.networks, w.services = a.Index, map[string]*spec.Network{}, a.Services
	for i, n := range a.Networks {
		w.networks[n.ID] = &a.Networks[i]
	}
}

func (w *Watch) look(r Reader, t *Task, now time.Time) {
	x := w.tasks[t.ID]
	var f *Finding
	var grace time.Duration
	if t.Damage != nil {
		f = t.Damage(t.ID)
	}
	if p := w.program(t); f == nil && len(p.ports)+len(p.named) > 0 {
		if socks, err := r.Sockets(t.Netns); err == nil { // else it is just ending
			if f, grace = p.examine(socks); f.GetTarget() != "" && r.Redirects(t.Netns) {
				p.redirects = true
				f, grace = p.examine(socks)
			}
		}
	}
	if s := w.services.Get(t.Service); f == nil && s != nil {
		f, grace = Misruled(s.Spec.Name, s.Spec.AllowFrom, s.Ports), 0
	}
	if x.since.IsZero() || f.GetKind() != x.finding.GetKind() || f.GetTarget() != x.finding.GetTarget() {
		x.since = now
	}
	pause := min(now.Sub(x.since)/2, maxPause)
	if f != nil {
		f.Early = now.Sub(x.since) < hold || now.Sub(x.started) < grace || t.Status.Health == spec.HealthStarting
		if pause = min(pause, maxFaultyPause); f.Early {
			pause = 0
		}
	}
	x.finding, x.due = f, now.Add(max(pause, hold/2))
}

// program tells where a task is expected to listen.
func (w *Watch) program(t *Task) program {
	p := program{ports: t.Ports}
	svc, ingress := w.services.Get(t.Service), ""
	if svc != nil {
		p.ports, ingress = slices.Concat(svc.Ports, routePorts(svc.Spec.Routes)), svc.Ingress
	}
	var first []netip.Addr
	for _, a := range t.Attachments {
		n := w.networks[a.Network]
		if n == nil || a.Leaving != 0 {
			continue
		}
		if a.Network == ingress || p.entry == nil && !n.Internal {
			p.entry = a.Addrs
		}
		if first == nil {
			first = a.Addrs
		}
		// Nobody calls a job, or a single task on the network that it got without asking.
		unasked := n.Name == spec.DefaultNetwork || spec.IsNodeBridge(n.Name, n.Node)
		if called := svc != nil && !svc.Spec.Job(); called || svc == nil && !unasked {
			p.named = append(p.named, a.Addrs...)
		}
	}
	if p.entry == nil { // all are internal
		p.entry = first
	}
	return p
}

// found returns the findings to report. If they are too many, early ones are left out first.
func (w *Watch) found() map[string]*Finding {
	out := map[string]*Finding{}
	for id, x := range w.tasks {
		if x.finding != nil {
			out[id] = proto.CloneOf(x.finding)
		}
	}
	if len(out) > MaxReported {
		ids := slices.SortedFunc(maps.Keys(out), func(a, b string) int { return cmp.Or(Compare(out[a], out[b]), cmp.Compare(a, b)) })
		for _, id := range ids[MaxReported:] {
			delete(out, id)
		}
	}
	return out
}
