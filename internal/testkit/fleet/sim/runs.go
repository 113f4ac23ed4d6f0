package sim

import "time"

// Run is one run of a task's program.
type Run struct {
	ID             string // of the task
	Task           string // its name
	Build          string // the variable BUILD, which tells images apart
	NameServer     string // the UDP address at which the agent answers the task
	Started, Ended time.Time
}

// Runs returns all programs that the machine has ever started.
func (m *Machine) Runs() (out []Run) {
	m.programs.mu.Lock()
	defer m.programs.mu.Unlock()
	for _, r := range m.programs.runs {
		out = append(out, *r)
	}
	return out
}
