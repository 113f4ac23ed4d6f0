package routing

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestOpened(t *testing.T) {
	parse := func(text string) (routes []spec.Route) {
		for field := range strings.FieldsSeq(text) {
			r, err := spec.ParseRoute(field)
			if err != nil {
				t.Fatal(err)
			}
			routes = append(routes, r)
		}
		return routes
	}
	for _, c := range []struct{ before, after, want string }{
		{"a.test:1,basic-auth=u,allow=::1", "a.test:1,compress", "route a.test is now served without its allow"},
		{"a.test:1 a.test/in:1,basic-auth=u", "a.test:1", "route a.test now serves requests of a.test/in without its basic-auth"},
		{"*.test:1 a.test:1,rate=1/s", "*.test:1", "route *.test now serves requests of a.test without its rate"},
		{"a.test:1,basic-auth=u", "a.test:1,basic-auth=u a.test/x:1", "route a.test/x now serves"},
		{"a.test:1 a.test/in:1,basic-auth=u", "a.test:1 a.test/in:1,basic-auth=u,match=exact", "basic-auth"},
		{"a.test:1", "http://a.test:1", "without its HTTPS"},
		{"a.test:1,allow=10.0.0.0/8", "a.test:1,allow=0.0.0.0/0", "without its allow"},
		{"http://sso:1,internal", "http://sso:1", "without its internal"},
		{"a.test:1,basic-auth=u", "a.test:2,basic-auth=v,compress", ""},
		{"a.test:1,basic-auth=u", "b.test:1", ""},
		{"a.test:1,basic-auth=u", "a.test,redirect=https://b.test", ""},
	} {
		got := Opened(parse(c.before), parse(c.after))
		if c.want == "" && got != nil || c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want)) {
			t.Errorf("%s to %s: %q, want %q", c.before, c.after, got, c.want)
		}
	}
}
