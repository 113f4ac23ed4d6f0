package docker

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// TestEmptyPartsAreFilled: parts that a client sends empty come back as from dockerd, and posting them back changes nothing.
func TestEmptyPartsAreFilled(t *testing.T) {
	posted := bare()
	posted.TaskTemplate.RestartPolicy, posted.UpdateConfig, posted.RollbackConfig = &swarm.RestartPolicy{}, &swarm.UpdateConfig{}, &swarm.UpdateConfig{}
	s, _, err := ToServiceSpec(posted)
	if err != nil {
		t.Fatal(err)
	}
	s.Docker = Posted(posted)
	got, policy := shown(s), swarm.UpdateConfig{FailureAction: "pause"}
	r := got.TaskTemplate.RestartPolicy
	if got.Labels == nil || r.Condition != "any" || r.MaxAttempts == nil || r.Delay != nil || *got.UpdateConfig != policy || *got.RollbackConfig != policy {
		t.Errorf("shown as %s", text(got))
	}
	for _, back := range []swarm.ServiceSpec{posted, got, InsertDefaults(s)} {
		again, _, err := UpdateServiceSpec(s, sent(t, back))
		if err != nil || !alike(again.Task, s.Task) || again.Docker != s.Docker {
			t.Errorf("%s is taken for a change: %v: %s", text(back), err, text(again))
		}
	}
}

func TestNamedPorts(t *testing.T) {
	var names []string
	for _, p := range namedPorts(
		[]spec.Port{{Protocol: "tcp", Target: 80, Published: 30000}, {Protocol: "tcp", Target: 80, Published: 8080}, {Protocol: "udp", Target: 80, Published: 8080}},
		[]swarm.PortConfig{
			{Name: "fixed", Protocol: "tcp", TargetPort: 80, PublishedPort: 8080},
			{Name: "free", Protocol: "tcp", TargetPort: 80},
			{Protocol: "udp", TargetPort: 80, PublishedPort: 8080},
		}) {
		names = append(names, p.Name)
	}
	if want := []string{"free", "fixed", ""}; !slices.Equal(names, want) {
		t.Errorf("got %q, want %q", names, want)
	}
}
