package containers

import (
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// A running container shows an exposed port only if it has a network on which to serve it.
func TestExposedPortsNeedANetwork(t *testing.T) {
	running := Container{Task: &shoalv1.Task{}, Life: &shoalv1.LocalTask{State: "running"}}
	for _, c := range []struct {
		network, shared string
		want            int
	}{
		{spec.DefaultNetwork, "", 1},
		{spec.HostNetwork, "", 1},
		{spec.NoneNetwork, "other", 1},
		{spec.NoneNetwork, "", 0},
	} {
		task := spec.Task{
			Spec:        spec.TaskSpec{Expose: []string{"81/udp"}, NetworkOf: c.shared},
			Attachments: []spec.Attachment{{Network: c.network}},
		}
		if got := running.networkSettings(task, Posted{}, nil).Ports; len(got) != c.want {
			t.Errorf("on the network %s, sharing that of %q: the ports are %v, want %d", c.network, c.shared, got, c.want)
		}
	}
}
