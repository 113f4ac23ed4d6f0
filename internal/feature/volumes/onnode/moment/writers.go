package moment

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// Task is a task of the node, with the state of its program.
type Task struct {
	spec.Task
	Running bool
	PID     int
}

// starting reports whether the program may run already, though the runtime doesn't say so yet.
func (t Task) starting() bool { return !t.Running && t.Status.State == spec.TaskStarting }

// Active reports whether the program runs, or is about to.
func (t Task) Active() bool {
	return t.Running || t.Live()
}

// Writers returns the tasks that can write to some volumes, sorted by name.
func (n Node) Writers(ctx context.Context, volumes ...volume.Volume) []Task {
	if n.Tasks == nil {
		return nil
	}
	tasks := slices.DeleteFunc(n.Tasks(ctx), func(t Task) bool {
		return !slices.ContainsFunc(t.Spec.Mounts, func(m spec.Mount) bool {
			return !m.ReadOnly && slices.ContainsFunc(volumes, func(v volume.Volume) bool { return n.reaches(m, t.ID, v) })
		})
	})
	slices.SortFunc(tasks, func(a, b Task) int { return strings.Compare(a.Name+" "+a.ID, b.Name+" "+b.ID) })
	return tasks
}

// reaches reports whether a task's mount is the volume, or a directory in it. A mount of a directory above it doesn't
// count: monitors and backup programs have the node's root.
func (n Node) reaches(m spec.Mount, task string, v volume.Volume) bool {
	source := m.Source
	switch m.Type {
	case spec.MountVolume:
		if m.VolumeName(task) == v.Name {
			return true
		}
		other, err := n.Store.Get(m.VolumeName(task))
		if err != nil || !other.Binds() {
			return false
		}
		source = other.Path
	case spec.MountBind:
	default:
		return false
	}
	below, err := filepath.Rel(v.Path, source)
	return err == nil && filepath.IsLocal(below)
}

// Running returns the tasks whose programs run.
func Running(tasks []Task) []Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t Task) bool { return !t.Running })
}

// samePrograms reports whether no program has started or ended between two lists of writers.
func samePrograms(before, after []Task) bool {
	is := func(list []Task, t Task) bool {
		return slices.ContainsFunc(list, func(o Task) bool { return o.ID == t.ID && o.PID == t.PID && o.Running == t.Running })
	}
	return !slices.ContainsFunc(before, func(t Task) bool { return t.Running && !is(after, t) }) &&
		!slices.ContainsFunc(after, func(t Task) bool { return (t.Running || t.PID != 0) && !is(before, t) })
}
