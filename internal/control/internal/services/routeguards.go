package services

import (
	"slices"

	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// maxClosed is how many closed paths the answer to a change names.
const maxClosed = 10

// guardWarnings says what an update has done otherwise than asked, to keep paths guarded. was is the service before.
func guardWarnings(st *state.State, was, is *spec.Service, rollback bool) []string {
	if rollback && was.Previous != nil && !was.Canary.Active() {
		return routing.NotRolledBack(is.Spec.Name, was.Previous.Routes, is.Spec.Routes)
	}
	return closedWarnings(st, was.Spec.Routes)
}

// closedWarnings names those of some former routes whose paths are closed.
func closedWarnings(st *state.State, routes []spec.Route) (out []string) {
	for _, c := range st.ProxySettings().Proxy.Closed {
		if len(out) < maxClosed && slices.ContainsFunc(routes, func(r spec.Route) bool { return r.Host == c.Host && r.Path == c.Path }) {
			out = append(out, routing.ClosedText(c))
		}
	}
	return out
}
