package state

import (
	"iter"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file tells what belongs to which stack. Nothing in it changes the state.

// Stacks returns the sorted names of the stacks that have an object or a user, and the users' patterns.
func (s *State) Stacks() []string {
	known := map[string]bool{}
	for v := range s.EachService() {
		known[spec.StackOf(v.Spec.Labels)] = true
	}
	for _, n := range s.networks {
		known[spec.StackOf(n.Labels)] = true
	}
	for _, b := range s.blobs {
		known[spec.StackOf(b.Labels)] = true
	}
	for _, u := range s.users.byID {
		for _, stack := range u.Stacks {
			known[stack] = true
		}
	}
	delete(known, "")
	return slices.Sorted(maps.Keys(known))
}

// EachService yields the services in no order. They must not be changed or kept.
func (s *State) EachService() iter.Seq[*spec.Service] {
	return func(yield func(*spec.Service) bool) {
		for _, v := range s.services {
			if !v.removed && !yield(&v.Service) {
				return
			}
		}
	}
}

// EachSingleTask yields the tasks without a service in no order. They must not be changed or kept.
func (s *State) EachSingleTask() iter.Seq[*spec.Task] {
	return func(yield func(*spec.Task) bool) {
		var whole spec.Task
		for _, t := range s.standalone {
			if whole = t.whole(); !yield(&whole) {
				return
			}
		}
	}
}
