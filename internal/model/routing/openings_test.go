package routing

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
)

func routesOf(t *testing.T, text string) (routes []spec.Route) {
	t.Helper()
	for field := range strings.FieldsSeq(text) {
		r, err := spec.ParseRoute(field)
		if err != nil {
			t.Fatal(err)
		}
		routes = append(routes, r)
	}
	return routes
}

func TestOpenings(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a.test:1,basic-auth=u,allow=::1", "a.test:1,compress", "a.test would lose its allow and basic-auth: give it that again, or add without=allow,without=basic-auth"},
		{"a.test:1,basic-auth=u,allow=::1", "a.test:1,without=allow", "would lose its basic-auth"},
		{"a.test:1,client-ca=c", "a.test:1,passthrough", "would lose its client-ca"},
		{"a.test:1", "http://a.test:1", "would lose its https"},
		{"a.test:1", "a.test:1,passthrough,http-port=2", "would lose its https"},
		{"http://sso:1,internal", "http://sso:1", "would lose its internal"},
		{"a.test:1,basic-auth=u", "a.test:1,basic-auth=u a.test/x:1", "route a.test/x would serve requests of a.test without its basic-auth"},
		{"", "a.test:1,basic-auth=u a.test/x:1", "route a.test/x would serve"},
		{"a.test:1 a.test/x:1", "a.test:1,rate=1/s a.test/x:1", "route a.test/x would serve"},
		{"*.test:1 *.test/in:1,allow=::1", "*.test:1 *.test/in:1,allow=::1 a.test:1", "route a.test would serve requests of *.test/in"},
		{"*:1,forward-auth=http://sso", "*:1,forward-auth=http://sso *.test:1", "route *.test would serve requests of *"},
		{"a.test/in:1,match=partial,allow=::1", "a.test/in:1,match=partial,allow=::1 a.test/index:1", "route a.test/index would serve"},
		{"a.test:1 a.test/in:2,basic-auth=u", "a.test:1", "replace it by a.test/in:1,without=basic-auth"},
		{"a.test:1,without=allow a.test/in:1,allow=::1", "a.test:2,without=allow", "if route a.test/in is removed"},
		{"a.test:1,basic-auth=staff a.test/in:1,basic-auth=boss", "a.test:1,basic-auth=staff", "replace it by a.test/in:1,basic-auth=staff"},
		{"a.test:1,allow=10.0.0.0/8 a.test/in:1,allow=10.1.0.0/16", "a.test:1,allow=10.0.0.0/8", "without its allow"},
		{"*.test:1 a.test:1,rate=1/s", "*.test:1", "route *.test serves its requests without its rate"},
		{"a.test:1 a.test/in:1,basic-auth=u", "a.test:1 a.test/in:1,basic-auth=u,match=exact", "add without=match"},
		{"a.test:1 a.test/in:1,basic-auth=u", "a.test:1 a.test/in:1,basic-auth=u,match=below", "add without=match"},
		{"a.test:1 a.test/in:1,basic-auth=u,match=partial", "a.test:1 a.test/in:1,basic-auth=u", "add without=match"},

		{"a.test:1 a.test/in:1,basic-auth=u", "a.test:1 a.test/in:1,basic-auth=u,match=exact,without=match", ""},
		{"a.test:1,basic-auth=u", "http://a.test:1,without=https,without=basic-auth", ""},
		{"a.test:1,allow=::1", "a.test:1,allow=::1 a.test/x:1,without=allow", ""},
		{"a.test:1,allow=::1 a.test/x:1,without=allow", "a.test:1,allow=::1 a.test/x:1,without=allow a.test/x/y:1", ""},
		{"a.test:1,allow=10.1.0.0/16 a.test/in:1,allow=10.0.0.0/8", "a.test:1,allow=10.1.0.0/16", ""},
		{"a.test:1,max-body=1k a.test/in:1,max-body=1g", "a.test:1,max-body=1k", ""},
		{"http://a.test:1", "http://a.test:1 *.test:1,allow=::1", ""},
		{"a.test:1,basic-auth=u", "a.test:2,basic-auth=v,compress", ""},
		{"a.test:1,basic-auth=u", "b.test:1", ""},
		{"a.test:1,basic-auth=u", "a.test,redirect=https://b.test", ""},
	} {
		got := fmt.Sprint(Openings(Served("web", routesOf(t, c.before)), Served("web", routesOf(t, c.after))))
		if (got == "[]") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s to %s: %s, want %q", c.before, c.after, got, c.want)
		}
	}
}

func TestRolledBack(t *testing.T) {
	for _, c := range []struct{ present, former, want string }{
		{"a.test:2,compress b.test:1,allow=::1", "a.test:1", "[a.test:1]"},
		{"a.test:2,basic-auth=u", "a.test:1,without=basic-auth", "[a.test:1,basic-auth=u]"},
		{"a.test:2,allow=::1", "a.test:1,allow=::/0", "[a.test:1,allow=::1/128]"},
		{"a.test:2,without=allow", "a.test:1,allow=::1", "[a.test:1,allow=::1/128]"},
		{"a.test:2", "http://a.test:1", "[a.test:1]"},
		{"a.test:2 a.test/in:2,allow=::1", "a.test:1", "[a.test:1 a.test/in:1,allow=::1/128]"},
		{"a.test:1,allow=::1", "a.test:1,allow=::1 a.test/x:1,without=allow", "[a.test:1,allow=::1/128]"},
		{"a.test:1,allow=::1 a.test/x:2,without=allow", "a.test:1,allow=::1 a.test/x:1", "[a.test:1,allow=::1/128 a.test/x:1,without=allow]"},
	} {
		got := RolledBack(Served("web", routesOf(t, c.present)), map[string][]spec.Route{"web": routesOf(t, c.former)})["web"]
		if fmt.Sprint(got) != c.want {
			t.Errorf("from %s to %s: got %s, want %s", c.present, c.former, got, c.want)
		}
	}
}

// TestNoRequestLosesAGuard compares with the proxy's own choice of routes, for random changes.
func TestNoRequestLosesAGuard(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	pick := func(list ...string) string { return list[rng.IntN(len(list))] }
	random := func() (routes []spec.Route) {
		for range rng.IntN(5) {
			r, err := spec.ParseRoute(pick("a.test", "a.test", "*.test", "*") + pick("", "/a", "/a/b", "/ab") + ":" + pick("1", "2") +
				pick("", "", ",match=exact", ",match=below", ",match=partial") + pick("", ",basic-auth=u", ",basic-auth=u", ",redirect=/x"))
			if err == nil && !slices.ContainsFunc(routes, func(o spec.Route) bool { return o.Name() == r.Name() }) {
				routes = append(routes, r)
			}
		}
		return routes
	}
	opened := func(before, after []spec.Route) bool {
		index := func(routes []spec.Route) Hosts[routeopt.Options] {
			hosts := Hosts[routeopt.Options]{}
			for _, r := range routes {
				o := Options(r)
				hosts.Add(r.Host, r.Path, o.Match, &o)
			}
			return hosts
		}
		find := func(hosts Hosts[routeopt.Options], host, path string) (asks, reaches bool) {
			o, _ := hosts.Find(host, path)
			return o != nil && o.BasicAuth != "", o != nil && !o.Redirects()
		}
		was, is := index(before), index(after)
		for _, host := range []string{"a.test", "b.test", "other"} {
			for _, path := range strings.Fields("/ /x /a /a/ /a/x /ax /a/b /a/b/ /a/b/x /a/bx /ab /ab/ /ab/x /abx") {
				asked, _ := find(was, host, path)
				if asks, reaches := find(is, host, path); asked && reaches && !asks {
					return true
				}
			}
		}
		return false
	}
	for range 1000 {
		before, after := random(), random()
		if opened(before, after) && len(Openings(Served("web", before), Served("web", after))) == 0 {
			t.Fatalf("%s to %s opens a path unnoticed", before, after)
		}
		if back := RolledBack(Served("web", before), map[string][]spec.Route{"web": after})["web"]; opened(before, back) {
			t.Fatalf("the rollback from %s to %s gives %s, which opens a path", before, after, back)
		}
	}
}
