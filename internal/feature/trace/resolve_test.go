package trace

import (
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func TestShortNameOfAnotherProject(t *testing.T) {
	c := Cluster{Services: []*shoalv1.Service{{Spec: &shoalv1.ServiceSpec{
		Name: "blog_db", Labels: map[string]string{spec.LabelStack: "blog"},
		Networks: []*shoalv1.NetworkAttachment{{Network: "proxy", Aliases: []string{"db", "blog-store"}}},
	}}}}
	for _, k := range []struct{ network, name, want string }{{"proxy", "db", "blog_db"}, {"proxy", "blog-store", ""}, {"other", "db", ""}} {
		source := &shoalv1.Task{Attachments: []*shoalv1.Attachment{{Network: k.network}}}
		if got := c.shortName(k.name, source); got != k.want {
			t.Errorf("%+v: got %q", k, got)
		}
	}
}
