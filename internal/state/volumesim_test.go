package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// disks is a cluster whose nodes have volumes with rows in them. Running replicas write rows, and nodes take part in
// moves as agents do.
type disks struct {
	*cluster
	rows   map[string]map[string][]int // by node ID, then volume
	full   map[string]bool             // by node ID: it fails every move to it
	idle   bool                        // nodes take no step of a move
	acked  map[string][]int            // by volume
	events []Event

	guards   map[string][]Guard // by node ID, as the managers have told it
	imported map[string]string  // by node ID: a volume that its next list names as imported
}

func newDisks(t tb, nodes int) *disks {
	d := oldDisks(t, nodes)
	d.raise()
	return d
}

// oldDisks returns a cluster whose managers don't keep track of volumes yet.
func oldDisks(t tb, nodes int) *disks { return oldDisksOf(newCluster(t), nodes) }

func oldDisksOf(c *cluster, nodes int) *disks {
	_, c.strict = c.tb.(*testing.T)
	c.joinAll(nodes)
	c.containersOn()
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V0_2}})
	d := &disks{cluster: c, rows: map[string]map[string][]int{}, full: map[string]bool{}, acked: map[string][]int{}}
	d.guards, d.imported = map[string][]Guard{}, map[string]string{}
	for _, n := range c.nodes {
		d.equip(n)
	}
	return d
}

// equip gives a node an empty disk. Its tasks fail on a volume that it has lost.
func (d *disks) equip(n *simNode) {
	d.rows[n.id] = map[string][]int{}
	n.fate = func(t spec.Task) spec.TaskState {
		if slices.ContainsFunc(d.s.tasks[t.ID].volumes.Names, func(name string) bool { return d.lost(n, name) }) {
			return spec.TaskRejected
		}
		return spec.TaskRunning
	}
}

func (d *disks) lost(n *simNode, name string) bool {
	_, has := d.rows[n.id][name]
	return !has && slices.ContainsFunc(d.guards[n.id], func(g Guard) bool { return g.Name == name })
}

// remove is 'volume rm'.
func (d *disks) remove(n *simNode, name string) {
	delete(d.rows[n.id], name)
	d.guards[n.id] = slices.DeleteFunc(d.guards[n.id], func(g Guard) bool { return g.Name == name })
}

func (d *disks) raise() { d.must(Command{RaiseLevel: &RaiseLevel{Level: d.level}}) }

func (d *disks) named(name string) *simNode { return d.nodes[d.s.nodeNames[name][0]] }

// database creates a service that writes to the volume data, and waits until it runs.
func (d *disks) database(name string, replicas int, changes ...func(*spec.ServiceSpec)) string {
	d.Helper()
	sp := svcSpec(name, replicas)
	database(&sp)
	for _, change := range changes {
		change(&sp)
	}
	id := d.service(sp).ID
	d.rest()
	return id
}

// otherProgram lets a service share a database's files.
func otherProgram(sp *spec.ServiceSpec) { sp.Task.Command = []string{"other"} }

// crowd gives a node more tasks than the others have.
func (d *disks) crowd(n *simNode) {
	d.Helper()
	for range 3 {
		d.must(Command{CreateTask: &CreateTask{ID: d.id("task"), Name: d.id("load"), Node: n.id, Spec: spec.TaskSpec{Command: []string{"x"}}}})
	}
	d.rest()
}

// only returns the only running replica of a service, and its node.
func (d *disks) only(service string) (spec.Task, *simNode) {
	d.Helper()
	live := d.live(service)
	if len(live) != 1 {
		d.Fatalf("%d replicas run:\n%s", len(live), d.dump())
	}
	return live[0], d.nodes[live[0].Node]
}

// turn is one round in which nodes also write, list their volumes and take steps of moves.
func (d *disks) turn() bool {
	d.Helper()
	busy := d.round()
	for _, n := range d.sorted() {
		if n.up && d.s.nodes[n.id] != nil {
			d.write(n)
			busy = d.sync(n) || busy
		}
	}
	d.events = append(d.events, d.s.TakeEvents()...)
	return busy
}

// rest runs turns until nothing is left to do, but for a drain's further tries.
func (d *disks) rest() {
	d.Helper()
	for begun, i := d.real, 0; d.turn() && d.real-begun < 10*60_000; i++ {
		if i > 3000 {
			d.Fatalf("no rest:\n%s%+v", d.dump(), d.s.Moves())
		}
	}
}

// until runs turns until the last move is in a phase.
func (d *disks) until(phase string) {
	d.Helper()
	for i := 0; d.lastMove().Phase != phase; i++ {
		if d.turn(); i > 100 {
			d.Fatalf("the move doesn't reach phase %s: %+v\n%s", phase, d.lastMove(), d.dump())
		}
	}
}

func (d *disks) lastMove() spec.VolumeMove {
	if moves := d.s.Moves(); len(moves) > 0 {
		return moves[len(moves)-1]
	}
	return spec.VolumeMove{}
}

func (d *disks) write(n *simNode) {
	for _, id := range slices.Sorted(maps.Keys(n.tasks)) {
		t := d.s.tasks[id]
		if t == nil || n.tasks[id].State != spec.TaskRunning {
			continue
		}
		for _, u := range d.s.volumes.usesOf(t) {
			if rows, has := d.rows[n.id][u.Name]; !u.Writes && !has {
				d.rows[n.id][u.Name] = nil
			} else if u.Writes {
				row := len(d.acked[u.Name]) + 1
				d.rows[n.id][u.Name], d.acked[u.Name] = append(slices.Clone(rows), row), append(d.acked[u.Name], row)
			}
		}
	}
}

// sync reports a node's volumes and the next step of its moves, and returns whether that was news.
func (d *disks) sync(n *simNode) bool {
	d.Helper()
	if !d.s.volumes.tracked() {
		return false
	}
	r := &ReportVolumes{Node: n.id, Index: d.s.Index(), Now: d.now}
	for _, m := range d.s.Moves() {
		if step := (MoveStep{Move: m.ID, Result: d.act(n, m), Message: "no space left"}); d.s.ExpectsStep(n.id, step) {
			if step.Result != StepFailed {
				step.Message = ""
			}
			r.Steps = append(r.Steps, step)
		}
	}
	var list []FoundVolume
	for _, name := range slices.Sorted(maps.Keys(d.rows[n.id])) {
		list = append(list, FoundVolume{Name: name, Empty: len(d.rows[n.id][name]) == 0, Imported: d.imported[n.id] == name})
	}
	delete(d.imported, n.id)
	d.guards[n.id] = slices.DeleteFunc(d.s.Data().Guards(n.id), func(g Guard) bool {
		_, has := d.rows[n.id][g.Name]
		return !has && !d.lost(n, g.Name)
	})
	for _, g := range d.guards[n.id] {
		if d.lost(n, g.Name) {
			list = append(list, FoundVolume{Name: g.Name, Lost: true})
		}
	}
	if r.Found, r.Gone = d.s.VolumeNews(n.id, r.Index, list); len(r.Found)+len(r.Gone)+len(r.Steps) == 0 {
		return false
	}
	d.must(Command{ReportVolumes: r})
	return true
}

// act does a node's part of a move, and returns the result.
func (d *disks) act(n *simNode, m spec.VolumeMove) string {
	switch {
	case d.idle:
	case m.Leftover == n.id:
		for _, name := range m.Volumes {
			d.remove(n, name)
		}
		return StepRemoved
	case m.To != n.id || d.nodes[m.From] == nil || !d.nodes[m.From].up:
	case d.full[n.id], slices.ContainsFunc(m.Volumes, func(name string) bool { return d.lost(d.nodes[m.From], name) }):
		return StepFailed
	case m.Phase == spec.MoveCopying:
		return StepPrecopied
	case m.Phase == spec.MoveFinishing:
		for _, name := range m.Volumes {
			d.rows[n.id][name] = d.rows[m.From][name]
		}
		return StepCopied
	}
	return ""
}

func (d *disks) move(name, to string) Result {
	return d.apply(Command{MoveVolume: &MoveVolume{ID: d.id("move"), Name: name, To: to, Now: d.now}})
}

// wantAll wants every running replica of a service to have all rows that were acknowledged.
func (d *disks) wantAll(service string) {
	d.Helper()
	for _, t := range d.live(service) {
		for _, u := range d.s.volumes.usesOf(d.s.tasks[t.ID]) {
			if have, want := d.rows[t.Node][u.Name], d.acked[u.Name]; !slices.Equal(have, want) {
				d.Fatalf("%s on %s has %d of %d rows of volume %s\n%s%+v", t.Name, d.s.nodeName(t.Node), len(have), len(want),
					u.Name, d.dump(), d.s.Moves())
			}
		}
	}
}

// wantCopies wants exactly these nodes to have a volume, on their disks and in the ledger.
func (d *disks) wantCopies(name string, nodes ...*simNode) {
	d.Helper()
	for _, n := range d.sorted() {
		_, has := d.rows[n.id][name]
		if known, want := d.s.volumes.copyOn(name, n.id) != nil, slices.Contains(nodes, n); has != want || known != want {
			d.Fatalf("volume %s on %s: on its disk %t, in the ledger %t, want %t", name, d.s.nodeName(n.id), has, known, want)
		}
	}
}

// wantWarnings wants one warning for each text, which is part of its kind, message and hint.
func (d *disks) wantWarnings(texts ...string) {
	d.Helper()
	got := d.s.VolumeWarnings()
	if len(got) != len(texts) {
		d.Fatalf("warnings: %+v, want %q", got, texts)
	}
	for i, w := range got {
		d.wantText(fmt.Sprintf("%s: %s: %s", w.Kind, w.Message, w.Hint), texts[i])
	}
}

func (d *disks) wantText(got string, parts ...string) {
	d.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			d.Fatalf("%q lacks %q", got, part)
		}
	}
}

// waiting returns the message of a service's replica that has no node.
func (d *disks) waiting(service string) string {
	d.Helper()
	for _, t := range d.s.Tasks(TaskFilter{Service: service}) {
		if t.Node == "" {
			return t.Status.Message
		}
	}
	d.Fatalf("no replica waits:\n%s", d.dump())
	return ""
}

func (d *disks) diverged() (out []string) {
	for _, e := range d.events {
		if e.Action == "diverge" {
			out = append(out, e.Attributes["message"])
		}
	}
	return out
}

func onMissing(what string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.OnMissingVolume = what }
}

func perSlot(sp *spec.ServiceSpec) {
	sp.Task.Mounts = []spec.Mount{{Type: spec.MountVolume, Source: "data-{{.Task.Slot}}", Target: "/data"}}
}

func constrained(constraints ...string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.Constraints = constraints }
}
