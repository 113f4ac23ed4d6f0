package outlook

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestWhatLeavesTheDefaultNetwork(t *testing.T) {
	publishedOn := func(networks ...string) func(*spec.ServiceSpec) {
		return func(sp *spec.ServiceSpec) {
			sp.Ports = []spec.Port{{Target: 80}}
			for _, id := range networks {
				sp.Networks = append(sp.Networks, spec.NetworkAttachment{Network: id})
			}
		}
	}
	c := Cluster{
		Level:    levels.V1_2 - 1,
		Networks: []spec.Network{{ID: "d", Name: spec.DefaultNetwork}, {ID: "in", Internal: true}, {ID: "out"}},
		Services: []spec.Service{
			service("db", "shop", publishedOn("in", "d")), service("web", "shop", publishedOn("out", "d")),
			service("chosen", "", publishedOn("in", "d")), service("plain", "shop", publishedOn("d")),
		},
		Tasks: []spec.Task{
			{Name: "box", Docker: "{}", Attachments: []spec.Attachment{{Network: "d"}}},
			{Name: "attached", Docker: "{}", Attachments: []spec.Attachment{{Network: "out"}}},
			{Name: "task", Attachments: []spec.Attachment{{Network: "d"}}},
		},
	}
	var got []string
	for _, ch := range Of(c) {
		if ch.Code == "own-bridge" || ch.Code == "leaves-default" {
			got = append(got, ch.Name)
		}
	}
	if want := []string{"box", "db"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
