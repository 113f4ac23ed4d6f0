package cache

import (
	"encoding/json"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/testkit/filled"
	"github.com/shoalnet/shoal/spec"
)

// TestFilesRoundTrip: every field of what the agent keeps is read as it was written,
// and what a newer version keeps beside it is overlooked: a node may go back to the
// version of before.
func TestFilesRoundTrip(t *testing.T) {
	id := filled.Value[identity.Identity]()
	a := filled.Value[assignment.Assignment]()
	a.Nodes[0].ID, a.Catalog, a.Mesh, a.MeshIsolation = id.NodeID, nil, false, "" // the identity keeps these
	spec.SortServices(a.Services)
	b, err := new(assignmentEncoder).encode(&a, &id)
	if err != nil {
		t.Fatal(err)
	}
	got, err := decodeAssignment(b, id.Cluster.ID, id.NodeID)
	if err != nil {
		t.Fatal(err)
	}
	if d := filled.Differ(a, got.Assignment); d != "" {
		t.Errorf("assignment%s", d)
	}
	if b, err = json.Marshal(id); err != nil {
		t.Fatal(err)
	}
	var back identity.Identity
	if err := json.Unmarshal(b, &back); err != nil {
		t.Fatal(err)
	}
	if d := filled.Differ(id, back); d != "" {
		t.Errorf("identity%s", d)
	}
	for what, v := range map[string]any{"identity": &identity.Identity{}, "assignment": &assignment.Assignment{}} {
		if err := json.Unmarshal([]byte(`{"of_the_future":{"a":[1]}}`), v); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}
