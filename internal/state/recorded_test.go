package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// eachRecordedLog runs a subtest for each log that a release has written.
func eachRecordedLog(t *testing.T, test func(*testing.T, recordings.Log)) {
	for _, release := range recordings.Releases() {
		t.Run(release, func(t *testing.T) {
			logs, err := recordings.Logs(release)
			if err != nil || len(logs) == 0 {
				t.Fatalf("%d logs: %v", len(logs), err)
			}
			for _, l := range logs {
				t.Run(l.Name, func(t *testing.T) { test(t, l) })
			}
		})
	}
}

// TestRecordedLogs: this build accepts and refuses the same entries of a release's log as that release did, and has the
// same state after each. It also continues the log from the release's snapshots.
//
// A failure means that a manager would come back from its upgrade with another state. Don't record again: move the
// new rule before Apply, or guard it with the current level.
func TestRecordedLogs(t *testing.T) {
	eachRecordedLog(t, func(t *testing.T, l recordings.Log) {
		s := New()
		for _, e := range l.Entries {
			applyRecorded(t, s, e, "")
		}
		// Restoring each state would take too long.
		const stride, further = 15, 4
		for i := len(l.Entries) - 1; i >= 0; i -= stride {
			s := restoreRecorded(t, l.Entries[i].State)
			for _, e := range l.Entries[i+1 : min(i+1+further, len(l.Entries))] {
				applyRecorded(t, s, e, fmt.Sprintf(", after the snapshot of entry %d", l.Entries[i].Index))
			}
		}
	})
}

func mustRestore(t *testing.T, snapshot []byte) *State {
	t.Helper()
	s, err := Restore(snapshot)
	if err != nil {
		t.Fatalf("%v\n%s", err, snapshot)
	}
	return s
}

// restoreRecorded also checks that the state has all of the snapshot.
func restoreRecorded(t *testing.T, snapshot []byte) *State {
	t.Helper()
	s := mustRestore(t, snapshot)
	if lines := recordings.Differences(snapshot, snapshotOf(t, s)); lines != nil {
		t.Fatalf("the snapshot of entry %d has changed when it was restored:\n%s", s.Index(), strings.Join(lines, "\n"))
	}
	return s
}

func applyRecorded(t *testing.T, s *State, e recordings.Entry, when string) {
	t.Helper()
	c, err := Decode(e.Command)
	if err != nil {
		t.Fatalf("entry %d: %v\n%s", e.Index, err, e.Command)
	}
	refused := s.Apply(e.Index, c).Err
	lines := recordings.Differences(e.State, snapshotOf(t, s))
	switch {
	case refused != nil && e.Refused == "":
		lines = []string{"the release has accepted it, and this build refuses it: " + refused.Error()}
	case refused == nil && e.Refused != "":
		lines = []string{"this build accepts it, and the release has refused it: " + e.Refused}
	}
	if lines != nil {
		t.Fatalf("entry %d (%s at level %d%s) has another result:\n%s\nThe entry is %s",
			e.Index, c.Kind(), c.Rules, when, strings.Join(lines, "\n"), e.Command)
	}
}

func snapshotOf(t *testing.T, s *State) []byte {
	t.Helper()
	b, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	return b
}
