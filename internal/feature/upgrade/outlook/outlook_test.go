package outlook

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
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
		Pools:  []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
		Nodes:  []spec.Node{{Name: "n1", Role: spec.RoleManager, Status: spec.NodeDown, DataPath: "ipvs"}},
		Copies: []*shoalv1.VolumeCopy{{Name: "pg", NodeName: "n1", Writers: []string{"db"}}},
		Users:  []spec.User{{Name: "ci", Role: spec.RoleDeploy, Stacks: []string{"shop"}}, {Name: "boss", Role: spec.RoleAdmin}},
		Services: []spec.Service{
			service("plain", "", func(*spec.ServiceSpec) {}),
			service("db", "", mounting(false)),
			service("web", "", mounting(true)),
			service("migrate", "", func(sp *spec.ServiceSpec) { mounting(false)(sp); sp.Mode = spec.ModeReplicatedJob }),
			service("typo", "", func(sp *spec.ServiceSpec) { sp.Labels["net.shoal.route"] = "x" }),
			service("sticky", "", func(sp *spec.ServiceSpec) { sp.Balance.Affinity = time.Minute }),
			service("shop_vpn", "shop", func(sp *spec.ServiceSpec) { sp.Task.Privileged = true }),
			service("report", "", func(sp *spec.ServiceSpec) { sp.Task.Image = "shop/app:1" }),
			service("site", "", func(sp *spec.ServiceSpec) { sp.Task.Configs = []spec.BlobRef{{Name: "site"}} }),
		},
	}
	recent := []string{"configs-on-disk site", "job-waits migrate", "image-first db"}
	newest := []string{"stack-files shop", "job-runs migrate"}
	for level, want := range map[int][]string{
		spec.LevelUsers: slices.Concat([]string{
			"manager-down n1", "export-pauses pg", "own-labels typo", "affinity sticky",
			"grants ci", "more-rights ci", "shared-tag ci",
		}, recent, []string{"earlier-rules db", "earlier-rules web", "earlier-rules migrate"}, newest),
		20:          slices.Concat([]string{"manager-down n1"}, recent, newest),
		state.Level: nil,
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
