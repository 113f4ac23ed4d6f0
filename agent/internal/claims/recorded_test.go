package claims

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// TestRecordedClaims: each given.json that a release has written is accepted, with all of its claims.
func TestRecordedClaims(t *testing.T) {
	paths, err := recordings.Files(t.TempDir(), "given.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		var owner struct{ Cluster, Node string }
		stored, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(stored, &owner)
		}
		if err != nil {
			t.Fatal(err)
		}
		claims, err := decodeGiven(stored, owner.Cluster, owner.Node)
		if want := bytes.Count(stored, []byte(`"on":`)); err != nil || len(claims) != want {
			t.Errorf("%s has %d claims of %d: %v", path, len(claims), want, err)
		}
	}
}
