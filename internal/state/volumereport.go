package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// MaxNodeVolumes is how many named volumes a node may report.
const MaxNodeVolumes = 10_000

// ReportVolumes is what a node says of its volumes and moves.
type ReportVolumes struct {
	Node string `json:"node,omitempty" level:"8"` // ID
	// Index is one that the state had before the node listed its volumes. The list says nothing about a copy that
	// has changed since.
	Index uint64        `json:"index,omitempty" level:"8"`
	Found []FoundVolume `json:"found,omitempty" level:"8"`
	Gone  []string      `json:"gone,omitempty" level:"8"` // names
	Steps []MoveStep    `json:"steps,omitempty" level:"8"`
	Now   int64         `json:"now,omitempty" level:"8"` // Unix milliseconds, the leader's clock
}

// FoundVolume is a named volume in a node's list.
type FoundVolume struct {
	Name    string `json:"name,omitempty" level:"8"`
	Empty   bool   `json:"empty,omitempty" level:"8"`
	Mounted bool   `json:"mounted,omitempty" level:"8"`
	Created int64  `json:"created,omitempty" level:"8"` // Unix milliseconds
	Stack   string `json:"stack,omitempty" level:"12"`  // that its labels name
	// Lost is set if the node guards the volume, and no longer has its data. The other fields then say nothing.
	Lost bool `json:"lost,omitempty" level:"14"`
	// Imported is set if a user has imported it since the node's last list.
	Imported bool `json:"imported,omitempty" level:"14"`
}

func (vs *volumes) indexOf(node string) uint64 {
	return max(vs.changed[node], vs.restored, 1)
}

func (vs *volumes) news(node string, index uint64, list []FoundVolume) (found []FoundVolume, gone []string) {
	held, listed := vs.heldOn(node), map[string]bool{}
	for _, f := range list {
		if !listed[f.Name] && vs.isNews(node, index, f, held) {
			found = append(found, f)
		}
		listed[f.Name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(vs.byNode[node])) {
		if !listed[name] && vs.isGone(node, index, name, held) {
			gone = append(gone, name)
		}
	}
	return found, gone
}

// heldOn returns the names of the volumes that a node's tasks have.
func (vs *volumes) heldOn(node string) map[string]bool {
	held := map[string]bool{}
	if n := vs.env.nodeWithID(node); n != nil {
		for _, t := range n.tasks {
			for _, name := range t.volumes.Names {
				held[name] = held[name] || t.holds()
			}
		}
	}
	return held
}

// isNews reports whether the ledger has to change for a volume that a node has.
func (vs *volumes) isNews(node string, index uint64, f FoundVolume, held map[string]bool) bool {
	if spec.IsDirectory(f.Name) {
		return vs.directoryIsNews(node, index, f)
	}
	if vs.moveAt(f.Name, node) != nil || spec.ValidateVolumeName(f.Name) != nil {
		return false
	}
	c := vs.copyOn(f.Name, node)
	if f.Lost {
		return c != nil && c.Version <= index && c.hasData() && !c.Lost
	}
	if f.Imported && vs.standbyOf(f.Name, node) != nil {
		return true
	}
	if f.Imported && (len(vs.missed(f.Name, node)) > 0 || vs.mayTakeOver(f.Name, node)) ||
		held[f.Name] && vs.outdatesBackup(f.Name, node, index) {
		return true
	}
	if c == nil {
		// A move may have removed it since the list was made.
		return !slices.ContainsFunc(vs.moves, func(m *spec.VolumeMove) bool {
			return m.Version > index && (m.From == node || m.To == node) && slices.Contains(m.Volumes, f.Name)
		})
	}
	return c.Version <= index &&
		(c.Lost || c.Mounted != f.Mounted || c.Created != f.Created || c.Stack != f.Stack || c.Empty != f.Empty && !held[f.Name])
}

// isGone reports whether the ledger has to forget a copy that its node doesn't list.
func (vs *volumes) isGone(node string, index uint64, name string, held map[string]bool) bool {
	if spec.IsDirectory(name) {
		return false
	}
	c := vs.copyOn(name, node)
	return c != nil && c.Version <= index && !held[name] && vs.moveAt(name, node) == nil
}

func (vs *volumes) report(c *ReportVolumes) Result {
	n := vs.env.nodeWithID(c.Node)
	if n == nil {
		return Result{Err: &NotFoundError{"node", c.Node}}
	}
	if !vs.tracked() {
		return Result{Err: failf(ErrLevel, "reports of volumes need all managers at feature level %d", levels.V0_3)}
	}
	held := vs.heldOn(n.ID)
	for _, name := range c.Gone {
		if vs.isGone(n.ID, c.Index, name, held) {
			vs.dropStandbysWith(vs.byName[name], n.ID)
			vs.drop(vs.byName[name], n.ID)
			vs.replanReaders(name)
		}
	}
	for _, f := range c.Found {
		known := vs.copyOn(f.Name, n.ID) != nil
		if !vs.isNews(n.ID, c.Index, f, held) || !known && len(vs.byNode[n.ID]) >= MaxNodeVolumes {
			continue
		}
		if spec.IsDirectory(f.Name) {
			vs.noteDirectory(f, n)
		} else if f.Lost {
			vs.noteLost(f.Name, n)
		} else {
			if vs.outdatesBackup(f.Name, n.ID, c.Index) {
				vs.byName[f.Name].forgetBackups()
			}
			vs.noteFound(f, n, known, held[f.Name])
		}
		vs.replanReaders(f.Name)
	}
	for _, step := range c.Steps {
		vs.takeStep(n.ID, step, c.Now)
	}
	return Result{}
}

func (vs *volumes) noteFound(f FoundVolume, n *node, known, held bool) {
	vol, here := vs.ensure(f.Name, n.ID, vs.env.Index())
	if here.Created != 0 && here.Created != f.Created && here.hasData() || here.Lost && f.Empty {
		vs.noteRecreated(vol, n)
	}
	filled := !known || vs.followsData() && here.Empty // an import is listed as empty first
	if here.Mounted, here.Created, here.Stack, here.Lost = f.Mounted, f.Created, f.Stack, false; !held {
		here.Empty = f.Empty
	}
	if filled && here.hasData() {
		vs.inherit(vol, n)
	}
	if f.Imported {
		vs.noteImport(vol, here)
	}
}

// replanReaders has the leader look at the readers of a volume that may be on the wrong one of its copies.
func (vs *volumes) replanReaders(name string) {
	if vol := vs.byName[name]; vol != nil && len(vol.copies) > 1 && len(vol.homes) > 0 && vs.followsData() {
		vs.env.replanAll()
	}
}

// noteRecreated records that a node has lost a volume, and that replicas run on the one that it has created instead.
func (vs *volumes) noteRecreated(vol *volume, n *node) {
	for _, t := range vs.holders(n.ID, vol.name) {
		if v := vs.env.serviceOf(t); v != nil && vol.hasHome(v.Spec.Name, n.ID) {
			vs.setLack(v, t, lack{vol.name, n.ID, fmt.Sprintf("started on a new copy of volume %s: %s had lost the one with its data", vol.name, n.Name)})
		}
	}
}

// inherit gives a node that has joined again, under a new ID, the homes that it had under its old one.
func (vs *volumes) inherit(vol *volume, n *node) {
	for _, id := range slices.Sorted(maps.Keys(vol.copies)) {
		old := vs.env.nodeWithID(id)
		if id != n.ID && (old == nil || old.Status == spec.NodeDown) && strings.EqualFold(vs.copyNode(vol.copies[id]), n.Name) {
			was := *vol.copies[id]
			vs.transfer(vol.name, id, n.ID, vs.env.Index())
			vol.copies[n.ID].Used, vol.copies[n.ID].LeftBy = was.Used, was.LeftBy
		}
	}
}
