package gossip

import (
	"path/filepath"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// TestRecordedFiles: a node that a release has left in a cluster of several knows the other nodes and their endpoints.
func TestRecordedFiles(t *testing.T) {
	paths, err := recordings.Files(t.TempDir(), "gossip/peers.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		dir := filepath.Dir(path)
		nodes, _ := filepath.Glob(filepath.Join(dir, "../../node*")) // the pattern is valid
		others := len(nodes) - 1
		if peers, err := loadPeers(dir); err != nil || len(peers) < others {
			t.Errorf("%s has %d peers of %d: %v", dir, len(peers), others, err)
		}
		if records, err := loadRecords(dir); err != nil || len(records) < others {
			t.Errorf("%s has %d records of %d: %v", dir, len(records), others, err)
		}
	}
}
