package docker

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// bare is a service of which a client said as little as it may.
func bare() swarm.ServiceSpec {
	return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}, Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}, LogDriver: &swarm.Driver{Name: "json-file", Options: map[string]string{"max-size": "1m"}}},
		EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080}}}}
}

// TestShown: what dockerd adds to a spec when it stores it is there for clients, which read
// it without a check.
func TestShown(t *testing.T) {
	posted := bare()
	s, _, err := ToServiceSpec(posted)
	if err != nil {
		t.Fatal(err)
	}
	s.Docker = Posted(posted)
	for _, got := range []swarm.ServiceSpec{shown(s), InsertDefaults(s)} {
		p := got.EndpointSpec.Ports[0]
		if *got.Mode.Replicated.Replicas != 1 || got.EndpointSpec.Mode != "vip" || p.Protocol != "tcp" || p.PublishMode != "ingress" || got.TaskTemplate.Runtime != "container" {
			t.Error(text(got))
		}
		if got.TaskTemplate.LogDriver.Options["max-size"] != "1m" {
			t.Errorf("the client's words are lost: %s", text(got.TaskTemplate.LogDriver))
		}
	}
	if u := shown(s).UpdateConfig; u != nil {
		t.Errorf("defaults that nobody asked for: %s", text(u))
	}
	got := InsertDefaults(s)
	swarmTimes := *got.TaskTemplate.RestartPolicy.Delay == 5*time.Second && *got.TaskTemplate.ContainerSpec.StopGracePeriod == 10*time.Second
	if got.UpdateConfig.Order != "" || !swarmTimes || got.TaskTemplate.ContainerSpec.Init != nil {
		t.Errorf("with defaults: %s", text(got))
	}
	// Written back, either changes nothing.
	for _, back := range []swarm.ServiceSpec{shown(s), got} {
		again, _, err := UpdateServiceSpec(s, sent(t, back))
		if err != nil || !alike(again.Task, s.Task) || !alike(FromServiceSpec(again).TaskTemplate.LogDriver, posted.TaskTemplate.LogDriver) {
			t.Errorf("written back: %v: %s", err, text(again))
		}
	}
	if again, _, err := UpdateServiceSpec(s, sent(t, shown(s))); err != nil || again.Docker != s.Docker {
		t.Errorf("what was read and posted is taken for a change: %v: %s", err, again.Docker)
	}
}

func TestTimes(t *testing.T) {
	for want, change := range map[string]func(*swarm.ServiceSpec){
		"restart delay -1s is negative": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Delay: ptr(-time.Second)}
		},
		"update delay -1s is negative": func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Delay: -time.Second} },
		"stop grace period -1s is negative": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.StopGracePeriod = ptr(-time.Second)
		},
		"health check interval 1µs is too short: use at least 1ms": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Healthcheck = &container.HealthConfig{Interval: time.Microsecond}
		},
	} {
		s := bare()
		change(&s)
		if _, _, err := ToServiceSpec(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// TestJobStatus: of a job that is done, as many tasks are wanted as run at a time.
func TestJobStatus(t *testing.T) {
	w := &shoalv1.Service{Completed: 3, Spec: &shoalv1.ServiceSpec{Mode: "replicated-job", Replicas: 3, MaxConcurrent: 2}}
	if got := ServiceStatus(w); got.DesiredTasks != 2 || got.CompletedTasks != 3 {
		t.Errorf("%+v", got)
	}
}
