package dataplane

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestDismissedEndpointKeepsOnlyItsRoutes(t *testing.T) {
	in := sources()
	in.heard = &heard{}
	in.gossip.Endpoints = []spec.Endpoint{ep("t1", "app", "n1", spec.EndpointActive), ep("t2", "app", "n2", spec.EndpointActive)}
	for _, dismissed := range []bool{false, true, true, false} {
		in.assigned.Dismissed = nil
		if dismissed {
			in.assigned.Dismissed = []spec.Dismissal{{Task: "t2", Network: "app"}, {Task: "t9", Network: "app"}}
		}
		v := compose(in)
		serves, routed := v.AllEndpoints().First("t2", "app") != nil, len(v.Away) == 1 && v.Away[0].Task == "t2"
		if serves == dismissed || routed != dismissed || v.AllEndpoints().First("t1", "app") == nil {
			t.Errorf("dismissed: %t; the View has %v, and away %v", dismissed, v.AllEndpoints().Copies(), v.Away)
		}
	}
}
