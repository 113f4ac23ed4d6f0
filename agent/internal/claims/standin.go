package claims

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// An attached container changes its names and its service while it has connections. Until the
// managers confirm such a change, its endpoint counts as what they confirmed last.

// keepGiven remembers a claim that is about to change.
func (x *claim) keepGiven() {
	switch x.verdict {
	case given:
		x.before = new(x.e)
	case wrong:
		x.before = nil
	case pending:
	}
}

// standIn returns the confirmed form of an endpoint whose change has no verdict yet.
func (c *claims) standIn(e spec.Endpoint) []spec.Endpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := claimKey{e.Node, e.Task, e.Network}
	x := c.known[k]
	if x == nil || x.verdict != pending || x.before == nil || !slices.Equal(x.before.Addrs, e.Addrs) || c.held(k, x) {
		return nil
	}
	was := *x.before
	if was.State = e.State; was.Service != "" && was.Service != e.Service {
		was.State = spec.EndpointDraining
	}
	return []spec.Endpoint{was}
}
