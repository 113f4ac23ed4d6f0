package diskguard

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/diskwatch"
)

func TestSuccessor(t *testing.T) {
	behind, ahead := ballot{raft.Server{ID: "behind"}, true, 7}, ballot{raft.Server{ID: "ahead"}, true, 9}
	full := ballot{raft.Server{ID: "full"}, false, 9}
	for _, c := range []struct {
		name    string
		ballots []ballot
		others  int
		fault   diskwatch.State
		want    raft.ServerID
	}{
		{"alone", nil, 0, diskwatch.Stalls, ""},
		{"one of two", []ballot{ahead}, 1, diskwatch.Stalls, ""},
		{"one of three is left", []ballot{ahead}, 2, diskwatch.Stalls, ""},
		{"two of four are left", []ballot{ahead, behind}, 3, diskwatch.Stalls, ""},
		{"the longest log", []ballot{behind, ahead}, 2, diskwatch.Stalls, "ahead"},
		{"a disk that works", []ballot{full, behind}, 2, diskwatch.Full, "behind"},
		{"all are full", []ballot{full, full}, 2, diskwatch.Full, ""},
		{"full is better than read-only", []ballot{full, full}, 2, diskwatch.Refuses, "full"},
	} {
		got, ok := successor(c.ballots, c.others, c.fault)
		if ok != (c.want != "") || ok && got.ID != c.want {
			t.Errorf("%s: %q, %v, want %q", c.name, got.ID, ok, c.want)
		}
	}
}
