package cache

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func cached() *assignment.Assignment {
	return &assignment.Assignment{Assignment: dataplane.Assignment{Index: 7, Nodes: []spec.Node{{ID: "n1", Name: "node1"}, {ID: "n2", Name: "node2"}},
		Networks: []spec.Network{{ID: "app", Name: "app"}},
		Tasks:    []spec.Task{{ID: "t1", Node: "n1", Desired: spec.DesiredRunning}}}, Trust: &assignment.Trust{Signs: "abc"}}
}

func self(cluster, node string) *identity.Identity {
	return &identity.Identity{Format: identity.Format, NodeID: node, Name: "node1", Cluster: state.Cluster{ID: cluster}}
}

// TestCachedAssignment: only what was written for this node, whole, is known.
// Everything else is not known, which is not the same as empty.
func TestCachedAssignment(t *testing.T) {
	whole, err := new(assignmentEncoder).encode(cached(), self("c1", "n1"))
	if err != nil {
		t.Fatal(err)
	}
	// Versions of before read it as they read their own, and theirs is read here.
	var old assignment.Assignment
	if err := json.Unmarshal(whole, &old); err != nil || !reflect.DeepEqual(&old, cached()) {
		t.Fatalf("a version of before reads %+v, %v", old, err)
	}
	before, err := json.Marshal(cached())
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"now": whole, "before": before} {
		if a, err := decodeAssignment(b, "c1", "n1"); err != nil || !reflect.DeepEqual(&a.Assignment, cached()) {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
	}
	foreign, _ := new(assignmentEncoder).encode(cached(), self("c2", "n1"))
	other, _ := new(assignmentEncoder).encode(cached(), self("c1", "n2"))
	fewer := cached()
	fewer.Tasks = nil
	less, _ := json.Marshal(fewer)
	cut := bytes.LastIndex(whole, []byte(`,"sum":"`))
	stranger := bytes.ReplaceAll(bytes.ReplaceAll(before, []byte(`"n1"`), []byte(`"n8"`)), []byte(`"n2"`), []byte(`"n9"`))
	for name, k := range map[string]struct {
		b    []byte
		want string
	}{
		"empty":                {nil, "damaged: it is empty"},
		"no JSON":              {[]byte("garbage"), "damaged"},
		"null":                 {[]byte("null"), "it contains no assignment"},
		"an empty object":      {[]byte("{}"), "it contains no assignment"},
		"an array":             {[]byte("[]"), "damaged"},
		"another object":       {[]byte(`{"name":"x","version":"1.0"}`), "it contains no assignment"},
		"zeros":                {make([]byte, 4096), "damaged"},
		"other types":          {[]byte(`{"index":"seven"}`), "damaged"},
		"of another cluster":   {foreign, "it belongs to node n1 in cluster c2"},
		"of another node":      {other, "it belongs to node n2"},
		"of before, another's": {stranger, "belongs to another node"},
		"fewer tasks":          {append(less[:len(less)-1], whole[cut:]...), "checksum"},
		"an edit":              {bytes.Replace(whole, []byte(`"running"`), []byte(`"shutdown"`), 1), "checksum"},
		"a sum elsewhere":      {append([]byte(`{"sum":"abc",`), before[1:]...), "checksum"},
		"an empty sum":         {append(bytes.Clone(before[:len(before)-1]), `,"sum":""}`...), "checksum"},
	} {
		if a, err := decodeAssignment(k.b, "c1", "n1"); err == nil || a != nil || !strings.Contains(err.Error(), k.want) {
			t.Errorf("%s: %+v, %v, want %q", name, a, err, k.want)
		}
	}
	for n := range whole { // every cut, and every changed byte
		if a, err := decodeAssignment(whole[:n], "c1", "n1"); err == nil {
			t.Fatalf("the first %d bytes are taken: %+v", n, a)
		}
		b := bytes.Clone(whole)
		b[n] ^= 1
		if a, err := decodeAssignment(b, "c1", "n1"); err == nil && !reflect.DeepEqual(&a.Assignment, cached()) {
			t.Fatalf("with byte %d changed it is taken: %+v", n, a)
		}
	}
}

func TestSavedNodesFollowChanges(t *testing.T) {
	var e assignmentEncoder
	var before *assignment.Assignment
	for _, nodes := range [][]spec.Node{
		{{ID: "b", Name: "one", Version: 1}},
		{{ID: "a", Version: 2}, {ID: "b", Name: "one", Version: 1}},
		{{ID: "a", Version: 2}, {ID: "b", Name: "two", Version: 3}},
		{{ID: "b", Name: "two", Version: 3}},
	} {
		a := &assignment.Assignment{}
		a.Index, a.Nodes = 1, nodes
		a.Told(before.Plane())
		before = a
		b, err := e.encode(a, &identity.Identity{NodeID: "b"})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decodeAssignment(b, "", "b"); err != nil || !reflect.DeepEqual(got.Nodes, nodes) {
			t.Errorf("%v was saved as %s: %v", nodes, b, err)
		}
	}
}

// TestSavedKeysOfPartners: an agent that starts without a manager needs the keys of its partners and
// of the managers.
func TestSavedKeysOfPartners(t *testing.T) {
	var e assignmentEncoder
	var before *assignment.Assignment
	for partner, want := range map[string]string{"c": "abc", "d": "abd"} {
		a := &assignment.Assignment{}
		a.Index, a.Large, a.Hosts = 1, true, map[string][]string{"net": {"b", partner}}
		for _, id := range []string{"a", "b", "c", "d"} {
			a.Nodes = append(a.Nodes, spec.Node{ID: id, Role: spec.RoleWorker, PublicKey: []byte(id)})
		}
		a.Nodes[0].Role = spec.RoleManager
		a.Told(before.Plane())
		before = a
		b, err := e.encode(a, &identity.Identity{NodeID: "b"})
		if err != nil {
			t.Fatal(err)
		}
		got, err := decodeAssignment(b, "", "b")
		if err != nil {
			t.Fatal(err)
		}
		keys := ""
		for _, n := range got.Nodes {
			keys += string(n.PublicKey)
		}
		if len(got.Nodes) != 4 || keys != want {
			t.Errorf("with partner %s: %d nodes and the keys %q, want 4 and %q", partner, len(got.Nodes), keys, want)
		}
	}
}
