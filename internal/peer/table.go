package peer

import (
	"strings"

	"github.com/shoalnet/shoal/internal/model/calls"
)

// Rule is what is let in at a path.
type Rule struct {
	Who Who
	// Own: the call names a node, which must be the caller itself. Who serves it
	// looks, by [Owner].
	Own bool
	// Body bounds the request's body, in bytes; 0: its messages are bounded by
	// who reads them, as there is no end to a stream.
	Body int64
}

// Table says who may call what. What is not in it nobody may. It is made
// from the declarations in internal/model/calls.
//
// A worker may do its own things only: it is the node that is easiest to take,
// and what it may, its thief may. So users' commands are for managers, as they
// are with Docker, and reach the tasks of a worker by way of one.
var Table = declaredRules()

func declaredRules() map[string]Rule {
	who := map[calls.Callers]Who{
		calls.Socket: Local, calls.Managers: Users, calls.Nodes: Nodes, calls.Self: Nodes, calls.Joiners: Stranger | Manager,
	}
	rules := map[string]Rule{LeaderPath: {Who: Nodes, Body: 1}, GreetingPath: {Who: Nodes, Body: 16 << 10},
		MeshPath: {Who: Nodes, Body: 1}, RelayPath: {Who: Worker | Manager}, KnockPath: {Who: Manager, Body: 1}}
	for path, c := range calls.All() {
		rules[path] = Rule{Who: who[c.From], Own: c.From == calls.Self, Body: c.Body}
	}
	return rules
}

// LeaderPath answers with the leader's control address as a node knows it.
const LeaderPath = "/shoal.v1.Control/leader"

// RelayPath is where a node connects another to the leader.
const RelayPath = "/shoal.v1.Control/relay"

// KnockPath is where a node answers [Knock].
const KnockPath = "/shoal.v1.Control/knock"

// GreetingPath is where nodes tell each other the addresses of managers that have moved.
const GreetingPath = "/greeting"

// MeshPath is where a manager lists the nodes of the mesh, for one that has lost its way to them.
const MeshPath = "/mesh"

// HealthPath begins what outer load balancers ask, who have no certificate: only
// whether this node takes connections of a published port, which they could see
// at the port itself.
const HealthPath = "/health/"

// MetricsPath is where Prometheus' metrics are on the agent's unix socket.
const MetricsPath = "/metrics"

// trees are paths that are no RPCs, with all below them.
var trees = map[string]Rule{
	HealthPath: {Who: Anyone, Body: 1},
	// Go's profiles: who may use the socket may see where the time goes.
	"/debug/pprof/": {Who: Local, Body: 1},
	MetricsPath:     {Who: Local, Body: 1},
}

func ruleOf(path string) (Rule, bool) {
	for p, r := range trees {
		if strings.HasPrefix(path, p) {
			return r, true
		}
	}
	r, ok := Table[path]
	return r, ok
}

// Allowed tells whether who may call what is at a path.
func Allowed(path string, who Who) bool {
	r, ok := ruleOf(path)
	return ok && r.Who&who != 0
}
