package dataplane

import "github.com/shoalnet/shoal/spec"

// StandIns is optional for Sources.
type StandIns interface {
	// StandIn returns what a View has in place of a refused endpoint: one endpoint, or none.
	StandIn(refused spec.Endpoint) []spec.Endpoint
}

func standIns(src Sources) StandIns {
	s, _ := src.(StandIns)
	return s
}
