package stack

import (
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

// TestPortOfBothFamilies: a port for 0.0.0.0 and :: is one port. Single addresses aren't merged.
func TestPortOfBothFamilies(t *testing.T) {
	for first, want := range map[string]int{"0.0.0.0": 1, "127.0.0.1": 2} {
		got, _, err := endpoint("", []types.ServicePortConfig{{HostIP: first, Published: "8080", Target: 80}, {HostIP: "::", Published: "8080", Target: 80}})
		if err != nil || len(got.Ports) != want {
			t.Errorf("%s and [::]: %+v, %v; want %d ports", first, got, err, want)
		}
	}
}
