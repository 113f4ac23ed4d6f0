package outlook

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestStackFilesAndLoadedImages(t *testing.T) {
	c := Cluster{Level: levels.V1_2 - 1, Loaded: map[string]string{"web:1": "sha256:2"}}
	for _, s := range [][3]string{{"shop_web", "shop", "web:1@sha256:1"}, {"shop_api", "shop", "web:1@sha256:2"}, {"db", "", "db:1@sha256:1"}} {
		v := spec.Service{Spec: spec.ServiceSpec{Name: s[0], Labels: map[string]string{spec.LabelStack: s[1]}}}
		v.Spec.Task.Image = s[2]
		c.Services = append(c.Services, v)
	}
	var got []string
	for _, ch := range Of(c) {
		if ch.Code == "stack-files" || ch.Code == "loaded-image" {
			got = append(got, ch.Code+" "+ch.Name)
		}
	}
	if want := []string{"stack-files shop", "loaded-image shop_web"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
