package dataplane

import "github.com/shoalnet/shoal/spec"

// StandIns is optional for Sources.
type StandIns interface {
	// StandIn returns what a View has in place of a refused endpoint: one endpoint, or none.
	StandIn(refused spec.Endpoint) []spec.Endpoint
}

// standIn returns what a View has in place of a refused endpoint, or nil.
func standIn(from StandIns, refused *spec.Endpoint) *spec.Endpoint {
	if from != nil {
		if found := from.StandIn(*refused); len(found) > 0 {
			return &found[0]
		}
	}
	return nil
}
