package runner

import (
	"context"

	"github.com/shoalnet/shoal/spec"
)

// This file finds out what the managers have to know of a replica's mounts.

// examined is what a replica has at its mounts.
type examined struct {
	done  bool
	made  bool // its volumes existed at that time
	keeps bool // the task's KeepsVolumes at that time
	found []spec.Storage
}

// examine looks at the mounts of a replica, unless that is done. The managers may ask a task that runs already to keep its
// volumes. made is set if these exist.
func (r *runner) examine(ctx context.Context, made bool) error {
	r.mu.Lock()
	t, was := r.task, r.storage
	r.mu.Unlock()
	if r.cfg.Storage == nil || t.Service == "" || len(t.Spec.Mounts)+len(t.Inherited) == 0 {
		return nil
	}
	if was.made && was.keeps == t.KeepsVolumes {
		return nil
	}
	found, err := r.cfg.Storage(ctx, t)
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.storage = examined{true, made, t.KeepsVolumes, found}
	r.mu.Unlock()
	r.node.PublishStatus()
	return nil
}

// reexamine is examine for a task that has had a container. After a failure, the next call tries again.
func (r *runner) reexamine(ctx context.Context) {
	if err := r.examine(ctx, true); err != nil {
		r.log.Warn("can't examine a replica's mounts", "task", r.name(), "error", err)
	}
}

// Storage returns what the replicas have at their mounts, by the task's ID.
func (m *Tasks) Storage() map[string][]spec.Storage {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string][]spec.Storage{}
	for id, r := range m.runners {
		if r.storage.done && len(r.storage.found)+len(r.task.Inherited) > 0 {
			out[id] = r.storage.found
		}
	}
	return out
}
