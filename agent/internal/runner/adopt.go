package runner

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// keptTask is what the runtime keeps of a task, for adoption.
type keptTask struct {
	spec.Task
	Asked *spec.TaskSpec `json:"asked,omitempty"` // see runner
}

func encodeTask(t spec.Task, asked *spec.TaskSpec) []byte {
	b, err := json.Marshal(keptTask{t, asked})
	if err != nil {
		panic(err) // plain values: can't fail
	}
	return b
}

// Run adopts the tasks that an earlier agent left, and then passes the runtime's events on to the runners, until
// ctx ends. self is this node's ID. assigned returns its newest assignment, or nil, and whether the managers have
// sent it since the agent started.
func (m *Tasks) Run(ctx context.Context, self string, assigned func() (a *assignment.Assignment, fresh bool)) {
	events := m.rt.Events(ctx)
	for ctx.Err() == nil {
		var known []spec.Task
		if a, _ := assigned(); a != nil {
			known = a.Tasks
		}
		if err := m.adopt(ctx, known); err == nil {
			break
		} else if ctx.Err() == nil {
			m.log.Error("can't list running tasks; retrying", "error", err)
			sleep.For(ctx, time.Second)
		}
	}
	if a, fresh := assigned(); a != nil {
		m.Assign(self, startable(a, fresh), fresh)
	}
	m.pruneBlobs()
	m.node.Publish()
	for {
		select {
		case <-ctx.Done():
			return
		case e, ok := <-events:
			if !ok {
				return
			}
			m.event(e.ID)
		}
	}
}

// startable returns the tasks of an assignment. One from the disk starts no job: another node may have completed it.
func startable(a *assignment.Assignment, fresh bool) []spec.Task {
	if fresh {
		return a.Tasks
	}
	services := a.AllServices()
	return slices.DeleteFunc(slices.Clone(a.Tasks), func(t spec.Task) bool {
		s := services.Get(t.Service)
		return s != nil && s.Spec.Job()
	})
}

// adopt makes a runner for every task the runtime still has. It is called once,
// before the first assign. Of known tasks what the managers last wanted of them
// counts: what the runtime kept is of their start. But what they are known to have
// wanted of an earlier run does not, as the cache may be older than the start.
func (m *Tasks) adopt(ctx context.Context, known []spec.Task) error {
	have, err := m.rt.List(ctx)
	if err != nil {
		return fmt.Errorf("find running tasks: %w", err)
	}
	m.thawLeftovers(ctx)
	var ids []string
	for _, st := range have {
		ids = append(ids, st.ID)
	}
	if err := m.cfg.Owners.Keep(ids); err != nil {
		m.log.Warn("can't remove the records of tasks that are gone", "error", err)
	}
	for _, st := range have {
		var kept keptTask
		err := json.Unmarshal(st.Data, &kept)
		t := kept.Task
		if err != nil || t.ID != st.ID {
			m.log.Error("removing a task with an unreadable record", "task", st.Name, "error", err)
			if err := m.rt.Remove(ctx, st.ID); err != nil {
				return err
			}
			continue
		}
		if i := slices.IndexFunc(known, func(k spec.Task) bool { return k.ID == t.ID && k.Run >= t.Run }); i >= 0 {
			t.Desired, t.Attachments, t.Ports, t.Name, t.Stopping = known[i].Desired, known[i].Attachments, known[i].Ports, known[i].Name, known[i].Stopping
			t.Unready, t.KeepsVolumes = known[i].Unready, known[i].KeepsVolumes
		}
		if st.Inferred {
			st.Cause = cause.New(cause.NodeRestarted)
		}
		m.log.Info("adopting task", "task", t.Name, "state", st.State, "pid", st.PID)
		m.start(t, kept.Asked, &st)
	}
	m.mu.Lock()
	m.adopted = true
	m.mu.Unlock()
	return nil
}

// HasAdopted reports whether every task of an earlier agent has a runner.
func (m *Tasks) HasAdopted() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.adopted
}
