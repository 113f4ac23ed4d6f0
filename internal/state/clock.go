package state

import "github.com/shoalnet/shoal/spec"

// The managers store the times at which their waits began, by the leader's clock. If that clock is set, the leader
// moves these times with it, so that each wait keeps its length.

// StepClock moves the stored beginnings of all waits.
type StepClock struct {
	By int64 `json:"by,omitempty" level:"25"` // milliseconds; negative if the clock was set back
}

// clockEnv is what clock uses of the state besides its tasks and services.
type clockEnv interface {
	Encryption() spec.Encryption
	putEncryption(e spec.Encryption, all bool)
}

// clock has the stored times that waits are measured from.
type clock struct {
	env      clockEnv
	tasks    map[string]*task
	services map[string]*service
}

func (c clock) step(by int64) Result {
	move := func(times ...*int64) {
		for _, at := range times {
			if *at != 0 {
				*at = max(*at+by, 1)
			}
		}
	}
	for _, t := range c.tasks {
		move(&t.started, &t.ended)
		if t.Node == "" {
			move(&t.Created, &t.NotBefore)
		}
	}
	for _, v := range c.services {
		if v.Update.Active() || v.Update.Paused() {
			v.Update = new(*v.Update)
			move(&v.Update.StartedAt)
		}
	}
	if e := c.env.Encryption(); e.On() {
		move(&e.Since)
		c.env.putEncryption(e, false)
	}
	return Result{}
}

// LatestTime returns the newest time at which a leader has seen a task start or end, in Unix milliseconds.
func (s *State) LatestTime() (latest int64) {
	for _, t := range s.tasks {
		latest = max(latest, t.started, t.ended)
	}
	return latest
}
