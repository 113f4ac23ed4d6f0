package outlook

import (
	"slices"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestChangesForData(t *testing.T) {
	for name, c := range map[string]struct {
		mount, image, want string
		edit               func(*spec.Service)
	}{
		"a volume":              {mount: "src=own,dst=/d"},
		"earlier rules":         {mount: "src=own,dst=/d", want: "earlier-rules", edit: func(v *spec.Service) { v.Rules = spec.RulesKept }},
		"fails over":            {mount: "src=own,dst=/d", want: "earlier-rules", edit: func(v *spec.Service) { v.Spec.Name = "old" }},
		"a directory":           {mount: "type=bind,src=/srv/db,dst=/d", want: "directories"},
		"a read-only directory": {mount: "type=bind,src=/srv/db,dst=/d,ro"},
		"a socket":              {mount: "type=bind,src=/run/docker.sock,dst=/d"},
		"a cache":               {mount: "type=bind,src=/srv/db,dst=/d", edit: func(v *spec.Service) { v.Spec.OnMissingVolume = "empty" }},
		"NFS":                   {mount: "src=own,dst=/d,volume-opt=type=nfs,volume-opt=device=nas:/d", want: "shared-storage"},
		"a lease":               {mount: "type=bind,src=/mnt/db,dst=/d", edit: func(v *spec.Service) { v.Spec.Task.SingleWriter = true }},
		"replicas":              {mount: "src=own,dst=/d", want: "common-copies", edit: func(v *spec.Service) { v.Spec.Replicas = 3 }},
		"a VOLUME":              {mount: "src=own,dst=/d", image: "/d/data", want: "unnamed-volumes"},
		"a mounted VOLUME":      {mount: "src=own,dst=/d", image: "/d /tmp"},
		"no name":               {mount: "dst=/d", want: "unnamed-volumes"},
		"a reader elsewhere": {mount: "src=pg,dst=/d,ro", want: "other-copies",
			edit: func(v *spec.Service) { v.Spec.Constraints = []string{"node.name!=n1"} }},
	} {
		m, err := spec.ParseMount(c.mount)
		if err != nil {
			t.Fatal(err)
		}
		v := spec.Service{ID: "id", Spec: spec.ServiceSpec{Name: "app", Replicas: 1, Update: &spec.UpdateConfig{Order: spec.StopFirst}}}
		v.Spec.Task.Image, v.Spec.Task.Mounts = "app:1", []spec.Mount{m}
		if c.edit != nil {
			c.edit(&v)
		}
		var got []string
		for _, ch := range Of(Cluster{
			Level: levels.V1_2 - 1, Services: []spec.Service{v}, Nodes: []spec.Node{{ID: "n1", Name: "n1", Level: levels.Lowest}}, FailOver: []string{"old"},
			Copies:       []*shoalv1.VolumeCopy{{Name: "pg", Node: "n1", NodeName: "n1", Writers: []string{"db"}}},
			ImageVolumes: map[string][]string{"app:1": strings.Fields(c.image)},
		}) {
			got = append(got, ch.Code)
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
