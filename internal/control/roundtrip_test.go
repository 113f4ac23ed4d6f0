package control

import (
	"encoding/json"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/filled"
)

// TestFileRoundTrips: the manager's own files.
func TestFileRoundTrips(t *testing.T) {
	k := filled.Value[mark]()
	dir := t.TempDir()
	k.Format = markFormat
	if err := k.save(dir); err != nil {
		t.Fatal(err)
	}
	if got, err := readMark(dir); err != nil || *got != k {
		t.Errorf("%+v, %v: was %+v", got, err, k)
	}
	info := filled.Value[SnapshotInfo]()
	b, _ := json.Marshal(info)
	var got SnapshotInfo
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	if d := filled.Differ(info, got); d != "" {
		t.Error(d)
	}
}
