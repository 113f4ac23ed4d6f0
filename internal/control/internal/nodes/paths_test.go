package nodes

import (
	"testing"

	"github.com/shoalnet/shoal/internal/state"
)

func TestUnreachedText(t *testing.T) {
	for mesh, want := range map[bool]string{
		false: "no data path to node2: open 4789/udp between them",
		true:  "no data path to node2: run 'shoal doctor' on both",
	} {
		if got := unreachedText([]string{"node2"}, state.Cluster{Mesh: mesh, DataPathPort: 4789}); got != want {
			t.Errorf("with mesh=%v: got %q, want %q", mesh, got, want)
		}
	}
}
