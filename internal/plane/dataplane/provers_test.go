package dataplane

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestProvers: in a large cluster, only the managers and a joining node get each other as further peers.
func TestProvers(t *testing.T) {
	keys := []spec.EncryptionKey{{Generation: 1}}
	a := &Assignment{Large: true, Nodes: []spec.Node{
		{ID: "joins", Role: spec.RoleWorker, EncryptionKeys: keys},
		{ID: "manager", Role: spec.RoleManager, EncryptionKeys: keys, Encrypts: true},
		{ID: "unable", Role: spec.RoleWorker},
		{ID: "worker", Role: spec.RoleWorker, EncryptionKeys: keys, Encrypts: true},
	}}
	for self, want := range map[string]string{"joins": "manager", "manager": "joins", "worker": ""} {
		in := inputs{self: self, assigned: a, encryption: spec.Encryption{Use: 1}, underlay: spec.Underlay{EncryptionPort: 7947}}
		got := ""
		for _, p := range withProvers(nil, provers(in, a.Partners(self))) {
			got += p.ID
			if !p.Routed() {
				t.Errorf("%s has no route to %s", self, p.ID)
			}
		}
		if got != want {
			t.Errorf("%s has the peers %q, want %q", self, got, want)
		}
	}
}
