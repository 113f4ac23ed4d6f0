package sim

import "context"

// Pause implements runtime.Pauser. A paused program goes on until it next looks for one of its files.
func (p *programs) Pause(_ context.Context, id string, freeze bool) error {
	if _, err := p.running(id); err != nil {
		return err
	}
	p.freeze(id, freeze)
	return nil
}

// Paused implements runtime.Pauser.
func (p *programs) Paused(id string) bool {
	t, err := p.running(id)
	return err == nil && t.thawed != nil
}

func (p *programs) freeze(id string, freeze bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch t := p.tasks[id]; {
	case t == nil:
	case freeze && t.thawed == nil:
		t.thawed = make(chan struct{})
	case !freeze && t.thawed != nil:
		close(t.thawed)
		t.thawed = nil
	}
}

// unlessPaused returns a function like path that waits while the task is paused.
func (p *programs) unlessPaused(id string, path func(string) string) func(string) string {
	return func(name string) string {
		if t, err := p.get(id); err == nil && t.thawed != nil {
			<-t.thawed
		}
		return path(name)
	}
}
