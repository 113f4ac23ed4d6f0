package onleader

import (
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Count counts a service's backends in place of its replicas. One runs if a server of it is up.
func Count(v spec.Service, w *shoalv1.Service) {
	w.Desired, w.Running = 0, 0
	for _, b := range v.Spec.ParsedBackends() {
		w.Desired++
		if slices.ContainsFunc(v.Outside.AllServers(), func(s spec.OutsideServer) bool {
			return s.Backend == b.String() && s.Leaving == "" && s.Health == spec.BackendUp
		}) {
			w.Running++
		}
	}
}
