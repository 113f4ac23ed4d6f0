package nodes

import (
	"testing"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func TestUnreachedText(t *testing.T) {
	for mesh, want := range map[bool]string{
		false: "no data path to node2: open 4789/udp between them",
		true:  "no data path to node2: run 'shoal doctor' on both",
	} {
		if got := unreachedText([]string{"node2"}, state.Cluster{Mesh: mesh, DataPathPort: 4789}, spec.Node{}); got != want {
			t.Errorf("with mesh=%v: got %q, want %q", mesh, got, want)
		}
	}
	keyed := spec.Node{EncryptionKeys: []spec.EncryptionKey{{Generation: 1, Port: 7948}}}
	const want = "no data path to node2: open 7947-7948/udp between them"
	if got := unreachedText([]string{"node2"}, state.Cluster{Encrypt: true}, keyed); got != want {
		t.Errorf("encrypted: got %q, want %q", got, want)
	}
}
