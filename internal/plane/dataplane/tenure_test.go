package dataplane

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// tenantOf returns an endpoint of slot 1 of the service web. All have one address.
func tenantOf(task, node string, tenure uint64, s spec.EndpointState) spec.Endpoint {
	e := ep(task, "app", node, s)
	e.Service, e.Slot, e.Tenure = "s1", 1, tenure
	return e
}

func TestLaterTenureHasTheAddress(t *testing.T) {
	own, next := tenantOf("t1", "n1", 5, spec.EndpointActive), tenantOf("t2", "n2", 9, spec.EndpointStarting)
	earlier, adopted, stranger := tenantOf("t0", "n2", 2, spec.EndpointActive), own, next
	adopted.Tenure, stranger.Service = 0, "s2"
	for name, c := range map[string]struct {
		heard, away []spec.Endpoint
		want        string
		wired       bool
	}{
		"alone":                     {[]spec.Endpoint{own}, nil, "[t1]", true},
		"replaced":                  {[]spec.Endpoint{own, next}, nil, "[t2]", false},
		"replaced, without tenure":  {[]spec.Endpoint{adopted, next}, nil, "[t2]", false},
		"its successor's node away": {[]spec.Endpoint{own}, []spec.Endpoint{next}, "[t2]", false},
		"the old one returns":       {[]spec.Endpoint{earlier, own}, nil, "[t1]", true},
		"the old one's node away":   {[]spec.Endpoint{own}, []spec.Endpoint{earlier}, "[t1]", true},
		"another service's claim":   {[]spec.Endpoint{own, stranger}, nil, "[t1 t2]", true},
	} {
		in := sources()
		in.assigned.Services[0].Stable = true
		mine := c.heard[slices.IndexFunc(c.heard, func(e spec.Endpoint) bool { return e.Task == "t1" })]
		in.assigned.Tasks[0].Service = "s1"
		in.sandboxes = []spec.Sandbox{{Task: "t1", Attachments: []spec.Attachment{{Network: "app", Addrs: mine.Addrs, Tenure: mine.Tenure}}}}
		in.gossip.Endpoints, in.gossip.Away = c.heard, c.away
		v := compose(in)
		var got []string
		for _, e := range append(v.AllEndpoints().Copies(), v.Away...) {
			got = append(got, e.Task)
		}
		if wired := len(v.Sandboxes[0].Attachments) > 0; fmt.Sprint(got) != c.want || wired != c.wired {
			t.Errorf("%s: the View has %v, want %s; the local task is wired: %t", name, got, c.want, wired)
		}
	}
}

func TestTenureNeedsStableAddresses(t *testing.T) {
	in := sources()
	in.gossip.Endpoints = []spec.Endpoint{tenantOf("t1", "n1", 0, spec.EndpointActive), tenantOf("t2", "n2", 9, spec.EndpointActive)}
	if v := compose(in); len(v.Endpoints) != 2 {
		t.Errorf("a claim has displaced a task: %+v", v.Endpoints)
	}
}

func TestConnectionsToLostTenantAreReset(t *testing.T) {
	old, next := tenantOf("t2", "n2", 5, spec.EndpointActive), tenantOf("t3", "n1", 9, spec.EndpointStarting)
	draining, first := tenantOf("t2", "n2", 5, spec.EndpointDraining), tenantOf("t1", "n1", 0, spec.EndpointActive)
	for name, c := range map[string]struct {
		views [][]spec.Endpoint
		reset bool
	}{
		"a new agent":               {[][]spec.Endpoint{{old}}, false},
		"a new agent hears late":    {[][]spec.Endpoint{nil, {old}}, false},
		"beside one without tenure": {[][]spec.Endpoint{{first}, {first, old}}, true},
		"the task returns":          {[][]spec.Endpoint{{old}, nil, {old}}, false},
		"an update":                 {[][]spec.Endpoint{{old}, {draining}, nil, {next}}, false},
		"a lost task":               {[][]spec.Endpoint{{old}, nil, {next}}, true},
		"both at once":              {[][]spec.Endpoint{{old}, {old, next}}, true},
		"an unknown old task":       {[][]spec.Endpoint{nil, {next}}, true},
	} {
		in := sources()
		in.assigned.Services[0].Stable = true
		in.tenures = &tenures{}
		for _, in.gossip.Endpoints = range c.views {
			compose(in)
		}
		if got := in.tenures.takeMoved(); (len(got["app"]) == 1) != c.reset || in.tenures.takeMoved() != nil {
			t.Errorf("%s: the connections to %v are reset", name, got)
		}
	}
}

func TestNewAgentKeepsConnectionsToSuccessor(t *testing.T) {
	in := sources()
	in.assigned.Services[0].Stable, in.tenures = true, &tenures{early: true}
	for _, e := range []spec.Endpoint{tenantOf("t2", "n2", 5, spec.EndpointActive), tenantOf("t3", "n1", 9, spec.EndpointActive)} {
		in.gossip.Endpoints = []spec.Endpoint{e}
		compose(in)
	}
	if got := in.tenures.takeMoved(); got != nil {
		t.Errorf("the connections to %v are reset", got)
	}
}
