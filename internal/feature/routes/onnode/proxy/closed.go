package proxy

import (
	"slices"

	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// closedID stands for the service of the closed paths, which has no replicas. No service has that ID.
const closedID = "/closed"

// closedRoutes returns the routes that answer closed paths with 404, or nil. It shares unchanged ones with was, which may be nil.
func closedRoutes(paths []spec.ClosedPath, was *desired) *routes {
	if len(paths) == 0 {
		return nil
	}
	s := &spec.Service{ID: closedID}
	for _, e := range routing.Closed(paths) {
		s.Spec.Routes = append(s.Spec.Routes, e.Route)
	}
	if was != nil && was.closed != nil && slices.Equal(was.closed.of, s.Spec.Routes) {
		return was.closed
	}
	return routesOf(s)
}
