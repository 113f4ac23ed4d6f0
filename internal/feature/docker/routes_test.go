package docker

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

func TestRoutesByLabel(t *testing.T) {
	in := swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: "shop", Labels: map[string]string{RoutesLabel: "A.test:80\n http://b.test:81"}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "shop"}},
	}
	s, _, err := ToServiceSpec(in)
	if err != nil {
		t.Fatal(err)
	}
	s.Docker, s.Routes = Posted(in), append(s.Routes, spec.Route{Host: "own.test", Port: 82})
	update := func(label string) (err error) {
		posted := FromServiceSpec(s)
		posted.Labels, posted.TaskTemplate.ForceUpdate = maps.Clone(posted.Labels), s.ForceUpdate+1
		if posted.Labels[RoutesLabel] = label; label == "" {
			delete(posted.Labels, RoutesLabel)
		}
		s, _, err = UpdateServiceSpec(s, posted)
		return err
	}
	for _, step := range [][2]string{
		{in.Labels[RoutesLabel], "[a.test:80 http://b.test:81 own.test:82]"},
		{"a.test:90 c.test:91", "[own.test:82 a.test:90 c.test:91]"},
		{"", "[own.test:82]"},
	} {
		if err := update(step[0]); err != nil || fmt.Sprint(s.Routes) != step[1] {
			t.Errorf("label %q: got %v, %v; want %s", step[0], s.Routes, err, step[1])
		}
	}
	if err := update("a.test"); err == nil || !strings.Contains(err.Error(), RoutesLabel) {
		t.Errorf("a label without a port: %v", err)
	}
	s.Labels = map[string]string{RoutesLabel: "wrong"} // by Shoal's own command
	if err := update("a.test:80"); err != nil || len(s.Routes) != 2 {
		t.Errorf("correcting the label: %v, %v", s.Routes, err)
	}
}
