package stack

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestLinksLeadToTheirTargets: a link's alias means the link's target, even if another service has that name.
func TestLinksLeadToTheirTargets(t *testing.T) {
	const networks = "networks: {n: {}, m: {}}\n"
	for name, c := range map[string]struct {
		a, b, c, d string
		want       string // the aliases of a, and the links of c and d
	}{
		"one target":     {c: "links: [a:foo]", d: "links: [a:foo]", want: "[a foo] [] []"},
		"two targets":    {c: "links: [a:foo]", d: "links: [b:Foo]", want: "[a foo] [shop_a:foo] [shop_b:Foo]"},
		"both targets":   {c: "links: [a:foo, b:foo]", want: "[a foo] [] []"},
		"a service":      {c: "links: [a:b]", want: "[a] [shop_a:b] []"},
		"a plain link":   {c: "links: [a:b]", d: "links: [b]", want: "[a] [shop_a:b] []"},
		"a container":    {b: "container_name: foo", c: "links: [a:foo]", want: "[a] [shop_a:foo] []"},
		"an alias":       {b: "networks: {default: {aliases: [foo]}}", c: "links: [a:foo]", want: "[a] [shop_a:foo] []"},
		"other networks": {a: "networks: [n]", b: "networks: [m]", c: "networks: [n], links: [a:foo]", d: "networks: [m], links: [b:foo]", want: "[a foo] [] []"},
	} {
		t.Run(name, func(t *testing.T) {
			text := fmt.Sprintf("services:\n  a: {image: a, %s}\n  b: {image: a, %s}\n  c: {image: a, %s}\n  d: {image: a, %s}\n", c.a, c.b, c.c, c.d) + networks
			for range 2 { // the output of Config has the same meaning
				r, f, err := composed(t, map[string]string{"compose.yaml": text}, nil)
				if err != nil {
					t.Fatal(err)
				}
				aliases := slices.Sorted(slices.Values(r.specs["a"].Networks[0].Aliases))
				if got := fmt.Sprint(aliases, r.specs["c"].Task.Links, r.specs["d"].Task.Links); got != c.want {
					t.Errorf("got %s, want %s, from:\n%s", got, c.want, text)
				}
				config, err := f.Config()
				if err != nil {
					t.Fatal(err)
				}
				text = string(config)
			}
		})
	}
}

func TestDeployReplacesOnlyTheProjectsLinks(t *testing.T) {
	r, _, err := composed(t, with(server(""), "compose.yaml", "  db: {image: a}\n"), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range r.Services {
		deployed := spec.ServiceSpec{Task: spec.TaskSpec{Links: []string{"shop_db:foo", "mail:smtp"}}}
		v.Own(&deployed)
		if got := fmt.Sprint(deployed.Task.Links); got != "[mail:smtp]" {
			t.Errorf("the links are %s, want [mail:smtp]", got)
		}
	}
}
