package agent

import (
	"time"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/internal/findings"
)

// lookAtListeners returns the findings about where this node's programs listen, by task.
func lookAtListeners(m *member) map[string]*findings.Finding {
	reader, ok := m.cfg.Tracer.(findings.Reader)
	a := m.assignment()
	if !ok || !a.Known() {
		return nil
	}
	return m.listeners.Look(reader, findings.Assigned{Index: a.Index, Networks: a.Networks, Services: a.Services}, m.tasks.Listeners(ownnet.CutOff(m.ctx, m.cfg.Tracer, m.data.View())), time.Now())
}
