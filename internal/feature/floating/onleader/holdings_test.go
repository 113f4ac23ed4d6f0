package onleader

import (
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestHoldingsFollowAFailover(t *testing.T) {
	a := spec.Address{ID: "a", Announce: spec.AnnounceARP}
	var nodes []spec.Node
	for _, name := range []string{"n1", "n2"} {
		nodes = append(nodes, spec.Node{ID: name, Name: name, Status: spec.NodeReady, Level: levels.V0_3})
	}
	var h holdings
	now := time.Now()
	for i, step := range []struct {
		node    string
		held    bool
		changes []handover
		holders []string
	}{
		{"n1", true, nil, []string{"n1"}}, // a new leader hears what has been so for long
		{"n2", false, nil, []string{"n1"}},
		{"n2", true, []handover{{"a", true}}, []string{"n2"}}, // n1 is silent, and not yet known to be down
		{"n1", true, nil, []string{"n1", "n2"}},
		{"n1", false, []handover{{"a", false}}, []string{"n2"}},
	} {
		now = now.Add(time.Second)
		changes, _ := h.note(step.node, []*shoalv1.AddressState{nil, {Id: "a", Held: step.held, Able: true}}, now)
		status := addressStatus(a, nodes, h.of("a"), func(string) bool { return true })
		if !slices.Equal(changes, step.changes) || !slices.Equal(status.GetHolders(), step.holders) {
			t.Errorf("step %d: changes %v, status %v", i, changes, status)
		}
	}
}
