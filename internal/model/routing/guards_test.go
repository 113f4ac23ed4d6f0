package routing

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// guardsOf returns the names of the guards that a request must pass besides its own route's. Routes are written
// HOST/PATH, and the guarded ones end with "!".
func guardsOf(t *testing.T, routes, request string) (names []string) {
	t.Helper()
	split := func(text string) (host, path string) {
		host, _, _ = strings.Cut(text, "/")
		return host, text[len(host):]
	}
	hosts := Hosts[spec.Route]{}
	for text := range strings.FieldsSeq(routes) {
		text, guarded := strings.CutSuffix(text, "!")
		host, path := split(text)
		hosts.Add(host, path, "", &spec.Route{Host: host, Path: path})
		if guarded {
			hosts.Guard(host, path)
		}
	}
	host, path := split(request)
	found, err := hosts.Find(host, path)
	if found == nil {
		t.Fatalf("%s has no route among %s: %v", request, routes, err)
	}
	guards, _ := hosts.Guards(host, path, found.Host, found.Path)
	for _, g := range guards {
		names = append(names, g.Host+g.Path)
	}
	return names
}

func TestGuards(t *testing.T) {
	const admin, shut, wild = "a.test a.test/admin!", "a.test! a.test/open", "* *.a.test/admin!"
	for _, c := range []struct{ name, routes, request, want string }{
		{"decoded twice", admin, "a.test/%2561dmin/x", "a.test/admin"},
		{"a lone percent sign at the end", admin, "a.test/%2561dmin/100%25", "a.test/admin"},
		{"a lone percent sign at the start", admin, "a.test/%25zz/%252e%252e/admin", "a.test/admin"},
		{"a lone percent sign in a parameter", admin, "a.test/%2561dmin;%25", "a.test/admin"},
		{"a lone percent sign on the way out of an open path", shut, "a.test/open/%252e%252e/%25", "a.test"},
		{"a lone percent sign in an open path", admin, "a.test/sale/100%25", ""},
		{"a lone percent sign below an open path", shut, "a.test/open/100%25", ""},
		{"decoded three times", admin, "a.test/%252561dmin", ""},
		{"guarded only if decoded once", admin, "a.test/Admin/%252e%252e/x", "a.test/admin"},
		{"guarded only if decoded once, with a lone percent sign", admin, "a.test/Admin/%252e%252e/%25", "a.test/admin"},
		{"out of an open path only if decoded once", shut, "a.test/open/..%20/x/%252e%252e/open", "a.test"},

		{"a wildcard's guard before the route of any host", wild, "www.a.test/Admin", "*.a.test/admin"},
		{"a wildcard's guard beside its own route", "*.a.test *.a.test/admin!", "www.a.test/Admin", "*.a.test/admin"},
		{"the guards of a host and its wildcard", wild + " www.a.test/admin!", "www.a.test/Admin", "www.a.test/admin *.a.test/admin"},
		{"a host's own route hides its wildcard", wild + " www.a.test", "www.a.test/Admin", ""},
		{"a wildcard covers only one label", wild, "x.www.a.test/Admin", ""},
	} {
		if got := guardsOf(t, c.routes, c.request); !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s: %s has the guards %q, want %q", c.name, c.request, got, c.want)
		}
	}
}
