package outlook

import (
	"slices"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func service(name, stack string, edit func(*spec.ServiceSpec)) spec.Service {
	v := spec.Service{ID: name, Spec: spec.ServiceSpec{Name: name, Replicas: 1, Labels: map[string]string{spec.LabelStack: stack}}}
	v.Spec.Task.Image = "nginx"
	edit(&v.Spec)
	return v
}

func mounting(readOnly bool) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) {
		sp.Task.Mounts = []spec.Mount{{Type: spec.MountVolume, Source: "pg", Target: "/data", ReadOnly: readOnly}}
	}
}

func TestOf(t *testing.T) {
	c := Cluster{
		Nodes: []spec.Node{
			{Name: "n1", Role: spec.RoleManager, Status: spec.NodeDown, Level: levels.Lowest},
			{Name: "n2", Role: spec.RoleWorker, Status: spec.NodeReady, Level: levels.V1_0},
		},
		Copies: []*shoalv1.VolumeCopy{{Name: "pg", NodeName: "n1", Writers: []string{"db"}}},
		Services: []spec.Service{
			service("plain", "", func(*spec.ServiceSpec) {}),
			service("db", "", mounting(false)),
			service("web", "", mounting(true)),
			service("migrate", "", func(sp *spec.ServiceSpec) { mounting(false)(sp); sp.Mode = spec.ModeReplicatedJob }),
			service("shop_web", "shop", func(*spec.ServiceSpec) {}),
		},
	}
	c.Services[2].Rules = spec.RulesKept
	first, last := []string{"too-old n2", "manager-down n1"}, []string{"stack-files shop", "job-runs migrate"}
	for level, want := range map[int][]string{
		levels.V0_3:    slices.Concat(first, []string{"earlier-rules db", "earlier-rules web", "earlier-rules migrate"}, last),
		levels.Lowest:  slices.Concat(first, []string{"earlier-rules web"}, last),
		levels.Current: {"too-old n2"},
	} {
		c.Level = level
		var got []string
		for _, ch := range Of(c) {
			got = append(got, ch.Code+" "+ch.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("level %d: got %q, want %q", level, got, want)
		}
	}
}
