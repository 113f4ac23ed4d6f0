package control

import (
	"maps"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// bound cuts the words and messages of a report to the length that they may have.
func bound(r *shoalv1.ReportRequest) {
	r.Platform, r.DataPath, r.ContainersWhy = leader.Cut(r.Platform, leader.MaxWord), leader.Cut(r.DataPath, leader.MaxWord), leader.Cut(r.ContainersWhy, leader.MaxSaid)
	r.EncryptsWhy = leader.Cut(r.EncryptsWhy, leader.MaxSaid)
	for _, t := range r.Tasks {
		if t != nil {
			t.Message, t.Health = leader.Cut(t.Message, leader.MaxSaid), leader.Cut(t.Health, leader.MaxWord)
		}
	}
}

// ownTasks takes what is not of the node's own tasks out of what it says. The state would
// drop it; the log would keep it. The same goes for what every node repeats to a new leader.
func (m *Manager) ownTasks(c *state.ReportTasks) {
	m.fsm.read(func(st *state.State) {
		maps.DeleteFunc(c.Tasks, func(id string, status spec.TaskStatus) bool { return !st.RunsOn(id, c.Node) || st.Knows(id, status) })
	})
}
