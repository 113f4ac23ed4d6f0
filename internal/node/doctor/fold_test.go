package doctor

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
)

func TestFold(t *testing.T) {
	type check = shoalv1.DoctorResponse_Check
	bad := func(name, code string, nodes ...string) *check {
		return &check{Name: name, Status: "error", Cause: api.Cause(cause.New(code, cause.Nodes, cause.List(nodes...)))}
	}
	for name, c := range map[string]struct {
		checks []*check
		want   []int32 // the number of each one's cause, from 1
	}{
		"the own address": {[]*check{bad("gossip", cause.Alone), bad("managers", cause.NoQuorum, "a"), bad("address", cause.AddressLost),
			bad("disk", cause.Other), {Name: "paths", Status: "ok"}}, []int32{3, 3, 0, 0, 0}},
		"another node's address": {[]*check{bad("address", cause.AddressLost, "c"), bad("paths", cause.PathBlocked, "self", "c"),
			bad("paths", cause.PathBlocked, "b", "c")}, []int32{0, 1, 0}},
		"no VXLAN here": {[]*check{bad("paths", cause.PathBlocked, "self", "b"), bad("overlay", cause.NoNetwork),
			bad("paths", cause.NoNetwork, "self")}, []int32{2, 0, 2}},
		"no VXLAN there": {[]*check{bad("paths", cause.PathBlocked, "self", "b"), bad("paths", cause.NoNetwork, "b"),
			bad("paths", cause.PathBlocked, "c")}, []int32{2, 0, 0}},
		"a stopped agent": {[]*check{bad("managers", cause.ManagersDown, "b"), bad("gossip", cause.AgentsStopped, "b")}, []int32{2, 0}},
		"the same twice":  {[]*check{bad("paths", cause.PathBlocked, "b"), bad("paths", cause.PathBlocked, "b")}, []int32{2, 0}},
		"planes":          {[]*check{bad("overlay", cause.SetupFailed), bad("vip", cause.SetupFailed), bad("dns", cause.SetupFailed)}, []int32{0, 1, 0}},
	} {
		fold(c.checks, "self")
		var got []int32
		for _, x := range c.checks {
			got = append(got, x.GetFollows())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the findings follow %v, want %v", name, got, c.want)
		}
	}
}
