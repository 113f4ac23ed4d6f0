package state

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestAuditIsBoundedAndFair: a flood pushes out only its own entries, also after a snapshot.
func TestAuditIsBoundedAndFair(t *testing.T) {
	s := New()
	s.Try(Command{InitCluster: &InitCluster{Cluster: Cluster{ID: "c"}, DefaultNetwork: "n", Level: Level}}.Stamped(Level))
	first := &AuditRecord{Entry: spec.AuditEntry{ID: "first"}, Account: "alice"}
	s.Try(Command{RemoveService: &RemoveService{Ref: "none"}, Audit: first}.Stamped(Level))
	flood := &RecordAudit{}
	for i := range spec.MaxAuditEntries + 5 {
		flood.Entries = append(flood.Entries, AuditRecord{Entry: spec.AuditEntry{ID: fmt.Sprint(i)}, Account: "eve"})
	}
	s.Try(Command{RecordAudit: flood}.Stamped(Level))
	saved, _ := s.Snapshot()
	s, err := Restore(saved)
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := s.Snapshot(); !bytes.Equal(saved, again) {
		t.Error("a restored state has another snapshot")
	}
	all := s.Audit()
	want := spec.AuditEntry{ID: "first", Result: spec.AuditFailed, Reason: "not found"}
	if len(all) != spec.MaxAuditEntries || all[0] != want || all[1].ID != "6" {
		t.Errorf("got %d entries, which begin with %v", len(all), all[:2])
	}
}
