package client

import (
	"slices"
	"testing"
)

func TestAllows(t *testing.T) {
	for _, c := range []struct{ in, rm, add, want []string }{
		{nil, nil, []string{"web"}, []string{"web"}},
		{[]string{"none"}, nil, []string{"web:80"}, []string{"web:80"}},
		{[]string{"service=web:80", "network=app"}, []string{"web:80"}, nil, []string{"network=app"}},
		{[]string{"service=web:80", "network=app"}, []string{"app", "web"}, nil, []string{"service=web:80"}},
		{[]string{"service=web"}, []string{"web"}, nil, []string{"none"}}, // not open to everybody
		{[]string{"service=web"}, []string{"web"}, []string{"db"}, []string{"db"}},
		{[]string{"service=web"}, []string{"web", "none"}, nil, []string{}},
		{[]string{"service=web", "service=db"}, []string{"none", "web"}, nil, []string{"service=db"}},
		{[]string{"none"}, []string{"none"}, nil, []string{}},
		{[]string{"192.0.2.0/24:443"}, []string{"192.0.2.7/24:443"}, nil, []string{"none"}},
		{nil, []string{"web"}, nil, []string{}},
	} {
		got := WithoutAllows(c.in, c.rm)
		if c.add != nil {
			got = WithAllows(got, c.add)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v without %v with %v: %v, want %v", c.in, c.rm, c.add, got, c.want)
		}
	}
}
