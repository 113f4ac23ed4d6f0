package problems

import (
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// TestNetworkFault checks that a fault between two nodes shows on the networks that use that path.
func TestNetworkFault(t *testing.T) {
	nodes := []*shoalv1.NodeInfo{{Name: "a", Unreached: []string{"b"}}, {Name: "b", Unreached: []string{"a"}}, {Name: "c"}, {Name: "d"}}
	broken := BrokenPaths(nodes, []Finding{
		shortPaths("c", "d"),
		tunnel("b", "c"),
	})
	for _, c := range []struct {
		x, y                 string
		published, encrypted bool
		want                 string
	}{
		{"a", "b", false, false, "Blocked between a and b"},
		{"a", "b", false, true, ""},
		{"a", "c", false, false, ""},
		{"a", "a", true, false, "Blocked between a and b"},
		{"b", "c", false, false, ""},
		{"b", "c", false, true, "Blocked between b and c"},
		{"c", "d", false, false, "Long packets are lost between c and d"},
	} {
		all := Spans{"n": {map[string]bool{c.x: true, c.y: true}, c.published}}
		if got := all.Fault(&shoalv1.Network{Id: "n", Encrypted: c.encrypted}, broken); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
