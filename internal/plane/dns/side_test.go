package dns

import (
	"net/netip"
	"strings"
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
	add("a_api", "proxy", "a-api", "10.0.1.9", a)
	add("a_public", "proxy", "api.example.com", "10.0.1.10", a)
	add("a_a-twin", "proxy", "a-twin", "10.0.1.11", a)
	add("a_cache", "proxy", "cache", "10.0.1.12", a)
	add("b_cache", "proxy", "cache", "10.0.1.13", b)
	add("a_mail", "proxy", "mail", "10.0.1.14", a)
	add("mail", "own", "mail", "10.0.2.4", spec.NameScope{})
	v.Sort()
	z := NewZone(v, ZoneOptions{})
	for _, c := range []struct{ asker, name, want string }{
		{"b_web", "db", "10.0.2.2"},
		{"b_web", "db.proxy", ""},
		{"b_web", "web", "10.0.1.6"},
		{"b_web", "web.proxy", "10.0.1.6"},
		{"b_web", "only", ""},
		{"b_web", "tasks.only", ""},
		{"b_web", "members.only", ""},
		{"b_web", "only.shoal", ""},
		{"b_web", "x", "10.0.1.8"},
		{"b_web", "a-api", "10.0.1.9"},
		{"b_web", "api.example.com", "10.0.1.10"},
		{"b_web", "a-twin", ""},
		{"not known yet", "only", ""},
		{"not known yet", "a_only", "10.0.1.5"},
		{"stackless", "only", "10.0.1.5"},
		{"stackless", "db", "10.0.2.2"}, // it has joined the stack's own network
		{"stackless", "db.proxy", "10.0.1.2"},
		{"stackless", "cache", "-"}, // two stacks have it
		{"stackless", "mail", "10.0.2.4"},
		{"b_web", "a_db", "10.0.1.2"},
		{"b_web", "queue", "-"}, // it has no replica, and another team's is no stand-in
		{"b_old", "db", "10.0.2.2"},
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

func TestComposeProjects(t *testing.T) {
	v := &spec.View{
		Networks: []spec.Network{
			{ID: "proxy", Name: "proxy"}, {ID: "shop", Name: "shop_default", Driver: spec.DriverBridge},
			{ID: "mine", Name: "mine", Driver: spec.DriverBridge},
		},
		Services: []spec.Service{{
			ID: "queue", Spec: spec.ServiceSpec{Name: "queue", Networks: []spec.NetworkAttachment{{Network: "proxy"}}},
			VIPs: []spec.VIPs{{Network: "proxy", Addrs: addrs("10.0.1.100")}},
		}},
	}
	for _, e := range [][6]string{ // project, node, network, name, aliases, address
		{"blog", "n1", "proxy", "blog-db-1", "db 0123456789ab blog-store", "10.0.1.1"},
		{"blog", "n1", "proxy", "blog-wiki-1", "wiki", "10.0.1.2"},
		{"blog", "n2", "proxy", "blog-wiki-1", "wiki", "10.0.1.3"},
		{"blog", "n1", "proxy", "blog-web-1", "web", "10.0.1.4"},
		{"shop", "n1", "proxy", "shop-web-1", "web", "10.0.1.5"},
		{"shop", "n1", "shop", "shop-db-1", "db", "10.0.2.1"},
		{"shop", "n1", "shop", "shop-queue-1", "queue", "10.0.2.2"},
		{"", "n1", "mine", "queue", "", "10.0.3.1"},
	} {
		v.Endpoints = append(v.Endpoints, spec.Endpoint{
			Task: "t" + e[5], Project: e[0], Node: e[1], Network: e[2], TaskName: e[3], Hostname: "host-" + e[3],
			Aliases: strings.Fields(e[4]), Addrs: addrs(e[5]), State: spec.EndpointActive,
		})
	}
	v.Sort()
	z := NewZone(v, ZoneOptions{})
	for _, c := range []struct{ project, node, networks, name, want string }{
		{"shop", "n1", "proxy shop", "db", "10.0.2.1"},
		{"shop", "n1", "proxy shop", "queue", "10.0.2.2"},
		{"shop", "n1", "proxy shop", "web", "10.0.1.5"},
		{"shop", "n1", "proxy", "db", ""},
		{"shop", "n1", "proxy", "host-blog-db-1", ""},
		{"shop", "n1", "proxy", "queue", "10.0.1.100"},
		{"shop", "n1", "proxy", "blog-db-1", "10.0.1.1"},
		{"shop", "n1", "proxy", "blog-store", "10.0.1.1"},
		{"shop", "n1", "proxy", "0123456789ab", "10.0.1.1"},
		{"blog", "n2", "proxy", "wiki", "10.0.1.3"},
		{"blog", "n2", "proxy", "db", ""}, // the project of that name on another node is another one
		{"", "n1", "proxy", "db", "10.0.1.1"},
		{"", "n1", "proxy", "wiki", "10.0.1.2 10.0.1.3"},
		{"", "n1", "proxy", "web", "-"},
		{"", "n1", "proxy shop", "db", "10.0.2.1"},
		{"", "n1", "proxy mine", "queue", "10.0.3.1"},
	} {
		if got := found(z, &Asker{Project: c.project, Node: c.node, Networks: strings.Fields(c.networks)}, c.name); got != c.want {
			t.Errorf("for project %q on %s with %s, %s is %q, want %q", c.project, c.node, c.networks, c.name, got, c.want)
		}
	}
}
