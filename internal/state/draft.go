package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Draft is what is needed to copy a state, so that commands can be tried on the copy. Making the
// Draft needs the state's lock; making the copy from it doesn't.
type Draft struct {
	snapshot [][]byte
	blobs    map[string]*spec.Blob // which are replaced, never changed
}

// Draft returns a Draft without the history of tasks, which decides nothing about other commands.
func (s *State) Draft() (Draft, error) {
	lean := *s
	lean.certificates, lean.audit, lean.requests = certificates{}, auditLog{}, Requests{}
	lean.histories.byStack = nil
	lean.blobs, lean.tasks = nil, maps.Clone(s.tasks)
	maps.DeleteFunc(lean.tasks, func(_ string, t *task) bool {
		return t.Service != "" && t.Desired == spec.DesiredShutdown && !t.holds()
	})
	parts, err := lean.SnapshotParts()
	return Draft{parts, maps.Clone(s.blobs)}, err
}

// State returns the copy, in which the tasks of removed services have ended. Call it once.
func (d Draft) State() (*State, error) {
	s, err := Restore(slices.Concat(d.snapshot...))
	if err != nil {
		return nil, err
	}
	s.blobs = d.blobs
	s.endRemoved()
	return s, nil
}

// Try applies a command to a copy from [Draft.State]. The tasks of a service that it removes end at once.
func (s *State) Try(c Command) Result {
	r := s.Apply(s.index+1, c)
	if c.RemoveService != nil {
		s.endRemoved()
	}
	return r
}

// endRemoved does what reachable nodes will do with the tasks of removed services.
func (s *State) endRemoved() {
	for _, v := range s.removed {
		for _, t := range slices.Clone(v.tasks) {
			if s.mayRun(t) {
				s.free(t)
			}
		}
	}
	s.reindex()
}
