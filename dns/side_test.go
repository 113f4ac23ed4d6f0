package dns

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestOwnStackFirst(t *testing.T) {
	v := &spec.View{Networks: []spec.Network{{ID: "proxy", Name: "proxy"}, {ID: "own", Name: "b_default"}}}
	add := func(name, network, alias, vip string, scope spec.NameScope) {
		s := spec.Service{ID: name, Names: scope, Spec: spec.ServiceSpec{
			Name: name, Networks: []spec.NetworkAttachment{{Network: network, Aliases: []string{alias}}}}}
		if vip != "" {
			s.VIPs = []spec.VIPs{{Network: network, Addrs: []netip.Addr{ip(vip)}}}
		}
		v.Services = append(v.Services, s)
	}
	a, b := spec.NameScope{Stack: "a"}, spec.NameScope{Stack: "b"}
	add("a_db", "proxy", "db", "10.0.1.2", a)
	add("a_web", "proxy", "web", "10.0.1.3", a)
	add("a_queue", "proxy", "queue", "10.0.1.4", a)
	add("a_only", "proxy", "only", "10.0.1.5", a)
	add("b_web", "proxy", "web", "10.0.1.6", spec.NameScope{Stack: "b", Private: []spec.PrivateName{{Network: "proxy", Name: "web"}}})
	add("b_db", "own", "db", "10.0.2.2", b)
	add("b_queue", "own", "queue", "", b)
	add("b_old", "proxy", "old", "10.0.1.7", spec.NameScope{Stack: "b", Kept: []string{"db"}})
	add("stackless", "proxy", "x", "10.0.1.8", spec.NameScope{})
	v.Sort()
	z := NewZone(v, ZoneOptions{})
	for _, c := range []struct{ asker, name, want string }{
		{"b_web", "db", "10.0.2.2"},
		{"b_web", "db.proxy", "10.0.1.2"},
		{"b_web", "web", "10.0.1.6"},
		{"b_web", "web.proxy", "10.0.1.6"},
		{"b_web", "only", "10.0.1.5"},
		{"b_web", "a_db", "10.0.1.2"},
		{"b_web", "queue", "-"}, // it has no replica, and another team's is no stand-in
		{"b_old", "db", "10.0.1.2"},
		{"b_old", "queue", "-"},
		{"a_web", "web", "10.0.1.3"},
		{"stackless", "web", "10.0.1.3"},
		{"stackless", "web.proxy", "10.0.1.3"},
		{"stackless", "b_web", "10.0.1.6"},
		{"", "web", "10.0.1.3"},
	} {
		if got := found(z, &Asker{Service: c.asker, Networks: []string{"proxy", "own"}}, c.name); got != c.want {
			t.Errorf("for %q, %s is %q, want %q", c.asker, c.name, got, c.want)
		}
	}
}
