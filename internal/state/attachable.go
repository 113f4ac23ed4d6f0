package state

import (
	"maps"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// UpdateNetwork opens an overlay network to the containers of workers, or closes it.
type UpdateNetwork struct {
	Ref        string `json:"ref,omitempty" level:"30"`
	Attachable bool   `json:"attachable,omitempty" level:"30"`
}

func (s *State) updateNetwork(c *UpdateNetwork) Result {
	w, err := s.network(c.Ref)
	switch {
	case err != nil:
		return Result{Err: err}
	case w.Driver != spec.DriverOverlay:
		return Result{Err: failf(ErrInvalid, "network %s has the driver %s: only overlay networks can be attachable", w.Name, w.Driver)}
	case w.ID == s.defaultNet:
		return Result{Err: failf(ErrInvalid, "network %s is open to all nodes: put services that need a closed network on another one", w.Name)}
	case w.Attachable() == c.Attachable:
		return Result{}
	}
	if guests := s.guestsOf(w.ID); len(guests) > 0 && !c.Attachable {
		return Result{Err: failf(ErrInUse, "network %s has containers of workers (%s), which couldn't start again: disconnect "+
			"them, or keep the network attachable, in a stack file with 'attachable: true'", w.Name, spec.Few(guests))}
	}
	s.setAttachable(w, c.Attachable)
	return Result{}
}

func (s *State) setAttachable(w *network, on bool) {
	w.Unattachable, w.Asked, w.Version = !on, w.Asked.Clone(), s.index
	if w.Asked != nil {
		w.Asked.Attachable = on
	}
	s.markNetwork(w)
	s.event("network", "update", w.ID, w.Name, "attachable", strconv.FormatBool(on))
}

// guestsOf returns the sorted names of the running containers that workers have put on a network.
func (s *State) guestsOf(network string) (names []string) {
	for t := range s.EachSingleTask() {
		if t.IsGuest(s.RoleOf(t.Node), network) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}

// keepGuests makes the networks attachable on which workers' containers run, so that these can start again.
func keepGuests(s *State) {
	for _, id := range slices.Sorted(maps.Keys(s.networks)) {
		w := s.networks[id]
		unasked := w.Driver == spec.DriverOverlay && !w.Unattachable && !w.Attachable()
		if unasked && len(s.guestsOf(id)) > 0 {
			s.setAttachable(w, true)
		}
	}
}
