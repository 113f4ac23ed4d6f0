package outlook

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestNamesAndGuards(t *testing.T) {
	on := func(network string, aliases ...string) func(*spec.ServiceSpec) {
		return func(sp *spec.ServiceSpec) {
			sp.Networks = append(sp.Networks, spec.NetworkAttachment{Network: network, Aliases: aliases})
		}
	}
	container := func(name, network string, edit func(*spec.Task)) spec.Task {
		c := spec.Task{Name: name, Node: "w", Desired: spec.DesiredRunning, Attachments: []spec.Attachment{{Network: network}}}
		edit(&c)
		return c
	}
	kept := service("b_web", "b", on("proxy", "b-web"))
	kept.Names.Kept = []string{"db"}
	c := Cluster{
		Level: levels.V1_2 - 1,
		Nodes: []spec.Node{{ID: "w", Role: spec.RoleWorker}},
		Users: []spec.User{{Name: "ci", Role: spec.RoleDeploy, Stacks: []string{"b"}}},
		Networks: []spec.Network{
			{ID: "proxy", Name: "proxy", Driver: spec.DriverOverlay},
			{ID: "own", Name: "b_default", Driver: spec.DriverOverlay, Asked: &spec.AskedNetwork{}, Labels: map[string]string{spec.LabelStack: "b"}},
		},
		Services: []spec.Service{
			service("a_db", "a", on("proxy", "db")), service("b_db", "b", on("proxy", "db")), kept,
			service("b_job", "b", func(sp *spec.ServiceSpec) { on("own", "job")(sp); sp.Task.Image = "a/tools:1" }),
			service("cache", "", on("own")), service("client", "", func(sp *spec.ServiceSpec) { on("proxy")(sp); on("own")(sp) }),
			service("site", "", func(sp *spec.ServiceSpec) {
				sp.Routes = []spec.Route{{Host: "a.test", Port: 80, Options: "basic-auth=users"}, {Host: "a.test", Path: "/pub", Port: 80}}
			}),
		},
		Tasks: []spec.Task{
			container("guest", "own", func(c *spec.Task) { c.Spec.Owner.Kind = spec.OwnerCNI }),
			container("cache", "proxy", func(c *spec.Task) { c.Spec.Owner.Kind = spec.OwnerCNI }),
			container("pay.example.test", "default", func(c *spec.Task) { c.Docker, c.Spec.API = "{}", spec.APIReadOnly }),
		},
	}
	want := []string{
		"kept-names b_web: db will mean its own stack's, instead of service a_db",
		"short-names a_db: on network proxy will no longer find it as db",
		"short-names b_db: the name b_db before",
		"services-first cache: cache will mean service cache",
		"open-routes site: add without=basic-auth to a.test/pub",
		"attachable b_default: 'attachable: true'",
		"worker-containers pay.example.test: read-only socket",
		"worker-containers pay.example.test: name with a dot",
		"other-images ci: --grant-add image=a/tools ci",
	}
	got := slices.DeleteFunc(Of(c), func(ch Change) bool {
		return !slices.ContainsFunc(want, func(w string) bool { return strings.HasPrefix(w, ch.Code+" ") })
	})
	if len(got) != len(want) {
		t.Fatalf("got %+v, want %q", got, want)
	}
	for i, ch := range got {
		object, text, _ := strings.Cut(want[i], ": ")
		if ch.Code+" "+ch.Name != object || !strings.Contains(ch.Text+ch.Hint, text) {
			t.Errorf("got %+v, want %q", ch, want[i])
		}
	}
}
