package overlay_test

import (
	"testing"

	"github.com/shoalnet/shoal/overlay"
)

// TestAgentsOfIPv6KeepTheirBrackets: the kernel's set gets only the agents that can be parsed.
func TestAgentsOfIPv6KeepTheirBrackets(t *testing.T) {
	v := with(underlay6)
	v.Peers[1].ControlPort = 2377
	if got := overlay.Desired(v).Get(overlay.Members{}.Key()).(overlay.Members).Agents; got != "[2001:db8::2]:2377" {
		t.Errorf("the agents are %q", got)
	}
}
