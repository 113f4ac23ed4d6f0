package control

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestOldAnswersConfirmNoLeader: only a voter's answer to a request of this term, sent after the read began, counts.
func TestOldAnswersConfirmNoLeader(t *testing.T) {
	servers := []raft.Server{{ID: "leader"}, {ID: "b"}, {ID: "c"}, {ID: "new", Suffrage: raft.Nonvoter}}
	began := time.Now()
	before, after := began.Add(-5*time.Second), began.Add(time.Millisecond)
	var fs followers
	for _, step := range []struct {
		id   string
		term uint64
		sent time.Time
		want bool
	}{
		{"b", 1, after, false}, {"b", 2, before, false}, {"c", 2, before, false}, {"new", 2, after, false},
		{"c", 2, after, true}, {"c", 2, before, true},
	} {
		fs.accepted(step.id, step.term, step.sent)
		if got := fs.majoritySince(servers, "leader", 2, began); got != step.want {
			t.Errorf("after %+v: %v", step, got)
		}
	}
	if !new(followers).majoritySince(servers[:1], "leader", 2, began) {
		t.Error("a single manager is no majority")
	}
}
