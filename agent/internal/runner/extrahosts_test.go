package runner

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestTheNameServerGetsExtraHosts(t *testing.T) {
	task := spec.Task{Spec: spec.TaskSpec{ExtraHosts: []string{"NAS:192.0.2.1", "nas=[2001:db8::1]", "me:host-gateway", "nonsense"}}}
	r := &runner{Tasks: &Tasks{cfg: Config{HostAddr: netip.MustParseAddr("192.0.2.7")}}, task: task}
	if got, want := fmt.Sprint(r.asker().ExtraHosts), "map[me:[192.0.2.7] nas:[192.0.2.1 2001:db8::1]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
