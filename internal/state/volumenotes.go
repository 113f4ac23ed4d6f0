package state

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// This file tells users about their volumes. Nothing in it changes the state.

// VolumeCopy is a named volume on one node.
type VolumeCopy struct {
	Name           string
	Node, NodeName string
	Empty, Mounted bool
	Writers        []string // names of the services whose replicas return to it
	Stack          string   // that its labels name
	Lost           bool     // its node no longer has its data
	Home           bool     // replicas return to it, also those of a service that is created again
	Away           string   // why its node can't be reached, like "is down"; empty: it can
	Writing        []string // names of the tasks that may write to it now; only if it is mounted
}

// writing returns VolumeCopy.Writing. A task on a node that is down may run on.
func (vs *volumes) writing(name string, c *volumeCopy) (tasks []string) {
	if !c.Mounted {
		return nil
	}
	for _, t := range vs.holders(c.Node, name) {
		mayRun := !t.Status.State.Ended() || t.Status.State == spec.TaskLost
		if mayRun && vs.writes(t, name) {
			tasks = append(tasks, t.Name)
		}
	}
	return tasks
}

func (vs *volumes) copiesOf(names []string) (out []VolumeCopy) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		vol := vs.byName[name]
		if vol == nil || spec.IsDirectory(name) {
			continue
		}
		for _, c := range vol.copies {
			away := ""
			if n := vs.env.nodeWithID(c.Node); n == nil || n.Status == spec.NodeDown {
				away = unavailable(n)
			}
			out = append(out, VolumeCopy{name, c.Node, vs.copyNode(c), c.Empty, c.Mounted, vs.writers(vol, c.Node), c.Stack,
				c.Lost, vol.isHome(c.Node), away, vs.writing(name, c)})
		}
	}
	slices.SortFunc(out, func(a, b VolumeCopy) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.NodeName, b.NodeName), cmp.Compare(a.Node, b.Node))
	})
	return out
}

func (vs *volumes) stacks() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for name, v := range vs.byName {
			for _, c := range v.copies {
				if c.Stack != "" && !yield(name, c.Stack) {
					return
				}
			}
		}
	}
}

// VolumeWarning is something about a volume that needs attention.
type VolumeWarning struct {
	Kind    string // spec.VolumeWaits, …
	Volume  string
	Service string // name
	Node    string // ID of the node that has the data
	Message string
	Hint    string
	Slot    int // of the replica that waits or stays
}

// VolumeWarnings returns all warnings about volumes.
func (s *State) VolumeWarnings() (out []VolumeWarning) {
	p := newPlanner(s, 0)
	for _, name := range slices.Sorted(maps.Keys(s.svcNames)) {
		v := s.serviceNamed(name)
		if v.hasMounts() && !v.Spec.Global() {
			out = append(out, p.serviceWarnings(v)...)
		}
	}
	told := map[string]bool{}
	for _, w := range out {
		told[w.Volume] = told[w.Volume] || w.Kind == spec.VolumeWaits
	}
	return append(out, s.volumes.warnings(told)...)
}

// warnings returns the warnings about copies. told has the volumes that a replica waits for.
func (vs *volumes) warnings(told map[string]bool) (out []VolumeWarning) {
	for _, name := range slices.Sorted(maps.Keys(vs.byName)) {
		out = append(out, vs.lostWarnings(vs.byName[name], told)...)
		out = append(out, vs.copyWarnings(vs.byName[name])...)
	}
	for _, m := range vs.moves {
		if w := vs.env.moveJudge(0).moveWait(m); w.Stalled {
			out = append(out, VolumeWarning{spec.VolumeHeldUp, m.Volumes[0], "", m.From,
				fmt.Sprintf("the move of %s to %s %s", volumesText(m.Volumes), vs.env.nodeName(m.To), w.Text),
				"bring that replica back: its note in 'shoal svc ps' says how", 0})
		}
		if n := vs.env.nodeWithID(m.Leftover); n != nil && n.Status != spec.NodeReady {
			out = append(out, VolumeWarning{spec.VolumeHeldUp, m.Volumes[0], "", n.ID,
				fmt.Sprintf("%s is down, and still has a copy of %s that a move has left there", n.Name, volumesText(m.Volumes)),
				"bring " + n.Name + " back, which removes the copy, or remove the node", 0})
		}
	}
	return out
}

func (p *planner) serviceWarnings(v *service) (out []VolumeWarning) {
	name := v.Spec.Name
	for _, t := range v.tasks {
		if w := p.replicaWarning(v, t); w.Kind != "" {
			w.Message = fmt.Sprintf("replica %s.%d %s", name, t.Slot, w.Message)
			out = append(out, w)
		}
	}
	if w := p.majorityWarning(v); w.Kind != "" {
		out = append(out, w)
	}
	return out
}

// replicaWarning returns why a task waits for its data, can't leave its node because of it, or reads another copy.
// Its Kind is empty if none of these is the case.
func (p *planner) replicaWarning(v *service, t *task) VolumeWarning {
	n := p.s.nodes[t.Node]
	if !t.Live() || n == nil && t.why().Code != cause.WaitsForData {
		return VolumeWarning{}
	}
	if w := p.s.volumes.readerWarning(v, t); w.Kind != "" {
		return w
	}
	if n != nil && (len(t.volumes.Names) == 0 || keeps(n) && allow(p.s.rulesOf(v), n.Node)) {
		return VolumeWarning{}
	}
	bound := slices.DeleteFunc(p.s.volumes.allDataOf(v, t.Slot), func(d data) bool { return !d.binds })
	if len(bound) == 0 || n != nil && p.s.volumes.activeMove(bound[0].volume) != nil {
		return VolumeWarning{}
	}
	w := VolumeWarning{Slot: t.Slot, Volume: bound[0].volume, Service: v.Spec.Name, Node: bound[0].copies[0].Node}
	if n != nil && !keeps(n) {
		if !p.s.volumes.anchored(v, t.Slot, n) {
			return VolumeWarning{}
		}
		if _, stuck := p.drainMove(t, n); stuck != "" {
			w.Kind, w.Message = spec.VolumeStays, stuckText(n, w.Volume, stuck)
			w.Hint = "the drain goes on when it can move"
		}
		return w
	}
	if !v.waitsForData() {
		return VolumeWarning{}
	}
	sv := p.known(v)
	p.prepare(sv)
	var cause string
	cause, w.Hint = p.dataOutOfReach(sv, bound)
	if w.Kind, w.Message = spec.VolumeWaits, spec.WaitsForData+": "+cause; n != nil {
		w.Kind, w.Message = spec.VolumeStays, "stays with its data: "+cause
	}
	return w
}

func stuckText(n *node, volume, why string) string {
	return fmt.Sprintf("keeps running on %s, because %s can't move: %s", n.Name, spec.DataName(volume), why)
}

// copyWarnings returns the copies of a volume that have data which the volume's services don't see.
func (vs *volumes) copyWarnings(vol *volume) (out []VolumeWarning) {
	if len(vol.copies) < 2 || spec.IsDirectory(vol.name) {
		return nil
	}
	for _, c := range vol.ranked() {
		if c.Empty && !c.Mounted || c.Lost || vs.moveAt(vol.name, c.Node) != nil {
			continue
		}
		if w := vs.copyWarning(vol, c); w.Kind != "" {
			out = append(out, w)
		}
	}
	return out
}

// copyWarning says who doesn't see the data of a copy. Its Kind is empty if nobody misses it. It never proposes to
// remove a copy that a service uses, or that may be the last one.
func (vs *volumes) copyWarning(vol *volume, c *volumeCopy) VolumeWarning {
	if c.Second {
		return vs.secondWarning(vol, c)
	}
	name := vs.copyNode(c)
	w := VolumeWarning{Kind: spec.VolumeUnused, Volume: vol.name, Service: c.LeftBy, Node: c.Node, Hint: lookAndRemove(name, vol.name)}
	now := vs.leftFor(vol, c)
	switch {
	case now != nil && c.Extra != 0:
		w.Message = fmt.Sprintf("service %s uses the copy on %s, and %s", c.LeftBy, vs.copyNode(now), leftText(vol.name, name))
	case now != nil:
		w.Kind = spec.VolumeDiverged
		w.Message = fmt.Sprintf("service %s runs on the copy of volume %s on %s, without the newer data that it left on %s",
			c.LeftBy, vol.name, vs.copyNode(now), name)
		w.Hint = fmt.Sprintf("to return to that data, scale %s to 0, run %s, and scale it up", c.LeftBy,
			advice.RemoveNewCopy.For(vs.copyNode(now), vol.name))
		if len(vs.owners(vol, c, nil)) == 0 {
			w.Hint += "; to give it up, run " + advice.RemoveLeftCopy.For(name, vol.name)
		}
		return w
	default:
		if w.Service, now = vs.soleWriter(vol); now == nil || now == c || c.Used != 0 || !c.hasData() ||
			len(vs.holders(c.Node, vol.name)) > 0 {
			return VolumeWarning{}
		}
		w.Message = fmt.Sprintf("service %s uses volume %s on %s, and %s has a volume of that name with other data",
			w.Service, vol.name, vs.copyNode(now), name)
	}
	if now.Lost || !isReady(vs.env.nodeWithID(now.Node)) {
		w.Hint = keepHint(vs.copyNode(now))
	}
	return w
}

func keepHint(away string) string { return "keep both while the data on " + away + " is out of reach" }

func lookAndRemove(node, volume string) string {
	return fmt.Sprintf("look at it with '%s', and remove it with %s",
		shellcmd.Command("shoal volume export --node %s %s", node, volume), advice.RemoveUnusedCopy.For(node, volume))
}

// leftFor returns the copy that a service uses instead of one that it left, or nil.
func (vs *volumes) leftFor(vol *volume, c *volumeCopy) *volumeCopy {
	if c.LeftBy == "" || vol.hasHome(c.LeftBy, c.Node) {
		return nil
	}
	if now := vol.copies[vol.home(c.LeftBy, 0, true)]; now != nil && (!now.Mounted || !c.Mounted) {
		return now
	}
	return nil
}

// soleWriter returns the only service that writes to a volume and its copy, if only one replica does.
func (vs *volumes) soleWriter(vol *volume) (string, *volumeCopy) {
	for service, slots := range vol.homes {
		if len(vol.homes) == 1 && len(slots) == 1 && vs.env.serviceNamed(service) != nil {
			return service, vol.copies[vol.home(service, 0, true)]
		}
	}
	return "", nil
}

// VolumeNote returns what the user of a replica should know about its volumes, or "".
func (s *State) VolumeNote(taskID string) string {
	t := s.tasks[taskID]
	if t == nil || len(t.volumes.Names) == 0 || s.services[t.Service] == nil {
		return ""
	}
	v := s.services[t.Service]
	if !t.Live() && (!v.Spec.Job() || !t.done(v)) {
		return ""
	}
	notes := s.volumes.notes(v, t)
	if w := newPlanner(s, 0).replicaWarning(v, t); w.Kind != "" {
		notes = append(notes, w.Message)
	}
	return strings.Join(notes, "; ")
}

// notes says which data a replica lacks, and which of its volumes are being moved.
func (vs *volumes) notes(v *service, t *task) (notes []string) {
	l := t.volumes.Lacks
	if l != nil && (vs.env.nodeWithID(l.Node) == nil || vs.copyOn(l.Volume, l.Node) != nil) {
		notes = append(notes, l.Message)
	}
	for _, u := range vs.usesOf(t) {
		vol := vs.byName[u.Name]
		if m := vs.activeMove(u.Name); m != nil && m.From == t.Node {
			notes = append(notes, fmt.Sprintf("volume %s is being moved to %s", u.Name, vs.env.nodeName(m.To)))
			if w := vs.env.moveJudge(0).moveWait(m); w.Text != "" {
				notes = append(notes, "the move "+w.Text)
			}
		}
		if vol == nil || !u.Own || spec.IsDirectory(u.Name) {
			continue
		}
		for _, c := range vol.ranked() {
			told := l != nil && l.Volume == u.Name && l.Node == c.Node
			switch {
			case c.LeftBy != v.Spec.Name || !c.hasData() || c.Lost || told || vs.leftFor(vol, c) == nil:
			case c.Extra != 0:
				notes = append(notes, leftText(u.Name, vs.copyNode(c)))
			default:
				notes = append(notes, fmt.Sprintf("runs without the newer data of volume %s that is on %s", u.Name, vs.copyNode(c)))
			}
		}
	}
	return notes
}
