package onleader

import (
	"slices"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

const (
	digestA = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	digestB = "sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
	digestC = "sha256:cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc"
)

// TestFindImage: names mean what the latest manager says, never a worker; a digest is
// taken from whichever node is up and has it.
func TestFindImage(t *testing.T) {
	m := &Images{images: map[string]heldImages{}}
	nodes := []spec.Node{{ID: "m1", Role: spec.RoleManager, Status: spec.NodeReady}, {ID: "m2", Role: spec.RoleManager, Status: spec.NodeReady},
		{ID: "w1", Name: "node3", Role: spec.RoleWorker, Status: spec.NodeReady}, {ID: "w2", Role: spec.RoleWorker, Status: spec.NodeDown}}
	held := func(node string, sum uint64, images ...*shoalv1.HeldImage) bool {
		return m.Holds(&shoalv1.ReportRequest{Node: node, ImagesSum: sum, Images: images})
	}
	const web, own = "docker.io/library/web:1", "docker.io/library/own:1"
	if !held("m1", 1) {
		t.Error("the list of a node with unknown images isn't asked for")
	}
	held("m1", 1, &shoalv1.HeldImage{Name: web, Digest: digestA, SinceMs: 1})
	held("m2", 2, &shoalv1.HeldImage{Name: web, Digest: digestB, SinceMs: 2})
	held("w1", 3, &shoalv1.HeldImage{Name: web, Digest: digestC, SinceMs: 3}, &shoalv1.HeldImage{Name: own, Digest: digestB, SinceMs: 3}, nil, &shoalv1.HeldImage{Name: strings.Repeat("x", 1<<20)})
	held("w2", 4, &shoalv1.HeldImage{Name: web, Digest: digestB})
	if held("m1", 1) {
		t.Error("the list is asked for again, though it is known")
	}
	for _, c := range []struct {
		image, digest string
		nodes         []string
		worker        string
	}{
		{"web:1", digestB, []string{"m2", "w1"}, ""},
		{"web:1@" + digestA, digestA, []string{"m1"}, ""},
		{"any@" + digestC, digestC, []string{"w1"}, ""},
		{"own:1", "", nil, "node3"},
		{"web", "", nil, ""},
	} {
		f, err := m.findImage(c.image, nodes)
		if err != nil || f.digest != c.digest || !slices.Equal(f.nodes, c.nodes) || f.worker != c.worker {
			t.Errorf("%s: %+v, %v; want %+v", c.image, f, err, c)
		}
	}
	if _, err := m.findImage("Web::1", nodes); err == nil {
		t.Error("a name that is none is accepted")
	}
	held("m2", 0) // it removed them, or is older now
	if f, err := m.findImage("web:1", nodes); err != nil || f.digest != digestA {
		t.Errorf("after the latest is gone: %+v, %v", f, err)
	}
	// A copy counts as pulled only if no manager has loaded it.
	held("m2", 7, &shoalv1.HeldImage{Name: web, Digest: digestA, SinceMs: 900, Pulled: true})
	if f, err := m.findImage("web:1", nodes); err != nil || f.pulled != 0 {
		t.Errorf("loaded on one manager, pulled on another: %+v, %v", f, err)
	}
	held("m1", 0)
	if f, err := m.findImage("web:1", nodes); err != nil || f.pulled != 900 {
		t.Errorf("only pulled: %+v, %v", f, err)
	}
}
