package agent

import (
	"context"
	"time"
)

// haltTime bounds how long a machine that goes down waits for its tasks: their drain, and
// the longest stop grace that people give databases.
const haltTime = 5 * time.Minute

// halt ends what runs here because the machine goes down, as a person would have it who
// stops each task: out of every balancer first, then with its own signal and grace.
func (m *member) halt() {
	if m.tasks == nil {
		return // it has not begun
	}
	m.log.Info("machine is shutting down; draining and stopping tasks")
	ctx, cancel := context.WithTimeout(m.ctx, haltTime)
	defer cancel()
	m.addresses.Yield(ctx)
	m.reports.Halt()
	m.tasks.Halt(ctx)
}
