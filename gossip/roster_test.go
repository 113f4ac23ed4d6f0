package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

// TestListingFollowsRecords compares the Roster with the list that is made anew.
func TestListingFollowsRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now, records := time.Unix(0, 0), []*record{newRecord("a"), newRecord("b"), newRecord("c")}
		var l listing
		for seq := range uint64(40) {
			i := rapid.IntRange(0, len(records)-1).Draw(t, "record")
			r := records[i]
			switch action := rapid.IntRange(0, 9).Draw(t, "action"); action {
			case 0:
				records[i] = newRecord(r.node)
			case 1:
				r.take(&delta{node: r.node, epoch: r.epoch + 1, seq: seq + 1, full: true}, now)
			default:
				task, state := rapid.IntRange(0, 3).Draw(t, "task"), spec.EndpointState(action%spec.EndpointStates)
				r.put(change{seq: seq + 1, gone: action < 4, ep: spec.Endpoint{Task: fmt.Sprint(task), Network: "n", State: state}}, now)
			}
			shown := records[rapid.IntRange(0, 1).Draw(t, "dead"):]
			if got, want := l.update(shown).Copies(), endpoints(shown); !slices.EqualFunc(got, want, spec.Endpoint.Equal) {
				t.Fatalf("listed %v, want %v", got, want)
			}
		}
	})
}
