package dns

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
)

func addrs(list string) (out []netip.Addr) {
	for text := range strings.FieldsSeq(list) {
		out = append(out, ip(text))
	}
	return out
}

// stacks is a View with the networks app and back, and the services of two stacks.
type stacks struct{ spec.View }

func newStacks() *stacks {
	return &stacks{spec.View{Peers: []spec.Peer{{ID: "n1", Name: "n1"}, {ID: "n2", Name: "n2"}, {ID: "n3", Name: "n3", Liveness: spec.PeerSuspect},
		{ID: "n4", Name: "n4", Liveness: spec.PeerSuspect}},
		Networks: []spec.Network{
			{ID: "app", Name: "App", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16"), netip.MustParsePrefix("fd12:3456::/64")}, Gateways: addrs("10.0.0.1 fd12:3456::1")},
			{ID: "back", Name: "back", Subnets: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24")}, Gateways: addrs("10.1.0.1")}}}}
}

// service adds a service on one network. Its ID is its name, and its stack is what stands before "_".
func (v *stacks) service(name, network, vips string, aliases ...string) *spec.Service {
	s := spec.Service{ID: name, Spec: spec.ServiceSpec{Name: name, Networks: []spec.NetworkAttachment{{Network: network, Aliases: aliases}}},
		VIPs: []spec.VIPs{{Network: network, Addrs: addrs(vips)}}}
	if stack, _, ok := strings.Cut(name, "_"); ok {
		s.Names.Stack = stack
	}
	v.Services = append(v.Services, s)
	return &v.Services[len(v.Services)-1]
}

// task adds an active task on app. A name like web.1.x makes it that service's replica in slot 1.
func (v *stacks) task(name, node, list string, aliases ...string) *spec.Endpoint {
	e := spec.Endpoint{Task: "id-" + name, TaskName: name, Network: "app", Node: node, Addrs: addrs(list), Aliases: aliases, State: spec.EndpointActive}
	if parts := strings.Split(name, "."); len(parts) == 3 {
		e.Service, e.Slot = parts[0], int(parts[1][0]-'0')
	}
	v.Endpoints = append(v.Endpoints, e)
	return &v.Endpoints[len(v.Endpoints)-1]
}

func TestRulesOfNames(t *testing.T) {
	golden, v := goldentest.Open(t), newStacks()
	asker := &Asker{Networks: []string{"unknown", "app", "back"}}
	// rule checks the answers to questions like "web" and "web/AAAA", and starts a new View.
	rule := func(name, questions string) {
		v.Sort()
		z := NewZone(&v.View, ZoneOptions{Nodes: []spec.Node{{ID: "n9", Name: "Far"}}})
		var lines []string
		for text := range strings.FieldsSeq(questions) {
			host, qtype, _ := strings.Cut(text, "/")
			if a, err := netip.ParseAddr(host); err == nil {
				host, _ = mdns.ReverseAddr(a.String())
			}
			req := question(mdns.Fqdn(host))
			if qtype != "" {
				req.Question[0].Qtype = mdns.StringToType[qtype]
			}
			m, answer := new(mdns.Msg), "for other resolvers"
			if z.answer(asker, strings.TrimSuffix(req.Question[0].Name, "."), req.Question[0], m) {
				answer = strings.ReplaceAll(strings.ReplaceAll(textOf(m), " "+req.Question[0].Name+" 1 ", " "), " :", ":")
			}
			lines = append(lines, text+" → "+answer)
		}
		golden.Check(name, strings.Join(lines, "\n"))
		v = newStacks()
	}
	web := func() {
		v.service("web", "app", "10.0.0.2 fd12:3456::2", "www", "www", "web")
		v.task("web.1.a", "n1", "10.0.0.11 fd12:3456::ab", "www")
		v.task("web.2.b", "n9", "10.0.0.12")
	}
	web()
	rule("each name has each address once", "web www web/AAAA tasks.www tasks.web/AAAA web/ANY web.far web.2.far.app web.1.far www.1 web.0 web.+1 web.-1 .")
	web()
	rule("SRV records have both IP versions", "_80._tcp.web/SRV _80._udp.web/ANY _http._sctp.web.1/SRV _domain._udp.web.n2/SRV _0._tcp.web/SRV _._tcp.web/SRV "+
		"_80._ip.web/SRV x80._tcp.web/SRV _80._tcp.nobody/SRV _80._tcp/SRV _1._80._tcp.web/SRV _udp.web _udp.nobody")
	web()
	v.task("solo", "n1", "10.0.0.20")
	rule("what is below a name of the cluster is for nobody else", "tasks.solo tasks.nobody web.9 web.90 web.9.app web.9.n1 web.9.n1.app solo.n2 solo.n2.app solo.back "+
		"nobody.9 nobody.n1 web.x web.9x web.: x.web 9 webxn1 gateway.back.shoal gateway.n1.shoal x.app.shoal back.shoal back.shoal/SOA shoal.internal xshoal host.shoal.internal")
	web()
	v.task(strings.Repeat("x", 64), "n1", "10.0.0.21").Hostname = "box"
	rule("addresses of the asker's networks have names", "10.0.0.1/PTR 10.1.0.1/PTR 10.0.0.2/ANY 10.0.0.11/PTR fd12:3456::ab/PTR fd12:3456::ac/PTR 10.0.0.21/PTR 10.2.0.1/PTR "+
		"0.10.in-addr.arpa/PTR 0.0.10.in-addr.arpa/PTR 10.in-addr.arpa/PTR 1.1.0.0.10.in-addr.arpa/PTR 01.0.0.10.in-addr.arpa/PTR 256.0.0.10.in-addr.arpa/PTR x.arpa "+
		"0.0.0.0.0.0.0.0.6.5.4.3.2.1.d.f.ip6.arpa/PTR 00.0.0.0.0.0.0.0.6.5.4.3.2.1.d.f.ip6.arpa/PTR x.0.0.0.0.0.0.0.6.5.4.3.2.1.d.f.ip6.arpa/PTR "+
		strings.Repeat("0.", 25)+"6.5.4.3.2.1.d.f.ip6.arpa/PTR ::1/PTR 127.0.0.1/A 127.in-addr.arpa/PTR localhost/AAAA xlocalhost")
	v.service("web", "app", "10.0.0.2 fd12:3456::2")
	v.service("empty", "app", "10.0.0.3 fd12:3456::3")
	v.task("web.1.a", "n1", "10.0.0.11")
	rule("a VIP of IPv6 is left out if no replica has IPv6", "web web/AAAA empty/AAAA")
	v.task("a", "n1", "10.0.0.11", "db", "db", "a", "all").State = spec.EndpointStarting
	v.task("b", "n1", "10.0.0.12", "db", "all").State = spec.EndpointIdle
	v.task("c", "n1", "10.0.0.13", "db", "all").State = spec.EndpointDraining
	v.task("d", "n2", "10.0.0.14", "all").Hostname = "id-d"
	v.task("e", "n2", "10.0.0.15").Hostname = "e"
	v.task("f", "n2", "10.0.0.16").Hostname = "e"
	v.service("web", "app", "10.0.0.2")
	v.task("web.0.attached", "n1", "10.0.0.17", "own")
	rule("an alias chooses among the tasks that take connections, and a host name yields", "a db all all.n1 all.n2 db.n2 c id-d e own")
	v.service("web", "app", "")
	v.service("db", "app", "10.0.0.2", "all")
	v.service("far", "app", "")
	v.task("web.1.a", "n1", "10.0.0.11")
	v.task("web.2.b", "n3", "10.0.0.12")
	v.task("far.1.a", "n3", "10.0.0.13")
	v.task("far.2.b", "n4", "10.0.0.14")
	v.task("solo", "n4", "10.0.0.15", "all")
	rule("tasks on suspected nodes count only if there is no other", "web far all solo")
	v.service("first", "app", "", "db")
	v.service("second", "back", "10.1.0.2", "db")
	v.service("db.back", "app", "")
	v.service("a.n1", "app", "10.0.0.3")
	v.service("a.1", "app", "10.0.0.4")
	v.task("x.n1", "n2", "10.0.0.5")
	rule("a network with an answer comes before one without, and names may have dots", "db db.app db.back a.n1 a.n1.app a.1 x.n1.n2.app x.n1.n1.app")
	v.service("a", "app", "10.0.0.2")
	v.service("gateway", "app", "10.0.0.3")
	v.task("a.1.x", "n1", "10.0.0.11")
	rule("a name may have one letter, or be that of the gateway", "a.1 a.9 a.n2 axn1.app gateway.app.shoal gateway.back.shoal _1._tcp.a/SRV _._tcp.a/SRV x1._tcp.a/SRV members.a.1")

	v.service("web", "app", "10.0.0.2", "www")
	v.service("web.2", "back", "10.1.0.2")
	v.service("none", "app", "")
	v.task("web.1.old", "n1", "10.0.0.11").State = spec.EndpointDraining
	v.task("web.1.new", "n1", "10.0.0.12").State = spec.EndpointStarting
	v.task("web.2.a", "n1", "10.0.0.13").State = spec.EndpointDraining
	v.task("web.0.a", "n1", "10.0.0.14").State = spec.EndpointDraining
	v.task("web.0.b", "n1", "10.0.0.15")
	v.task("solo", "n1", "10.0.0.20")
	rule("members are all replicas but those that were replaced", "members.www members.web.1 members.web.2.app members.web.3 members.web.0 members.web.01 members.web.-1 "+
		"members.none members.solo members.tasks.web members.1 members.web.back")

	teams := func(who string) {
		v.service("blog_db", "app", "10.0.0.2", "db", "cache")
		v.service("shop_db", "back", "10.1.0.2", "db", "kept")
		v.service("blog_kept", "app", "10.0.0.6", "kept", "empty")
		v.service("shop_empty", "back", "", "empty")
		v.service("shop_cache", "app", "10.0.0.3", "cache")
		v.service("shop_web", "back", "10.1.0.4", "mine").Names.Kept = []string{"kept"}
		v.service("blog_own", "app", "10.0.0.5", "own").Names.Private = []spec.PrivateName{{Network: "app", Name: "own"}}
		v.service("plain", "app", "10.0.0.7")
		for i, s := range v.Services {
			v.task(s.ID+".1.a", "n1", fmt.Sprint("10.0.1.", i)).Network = s.Spec.Networks[0].Network
		}
		asker.Service = who
	}
	const names = "db db.app db.n1 cache cache.app cache.n1 kept tasks.kept empty own tasks.own own.n1.app blog_own.1 members.db members.cache members.kept members.own members.empty"
	teams("shop_web")
	rule("a replica has only its stack's short names", names)
	teams("blog_db")
	rule("only its stack sees a private name", names)
	teams("plain")
	rule("a service without a stack prefers none", names)
}

// contents returns all that a Zone has indexed.
func contents(z *Zone) string {
	var lines []string
	text := func(c claim) string {
		if c.ep == nil {
			return fmt.Sprint(c.kind, c.unit.key, c.unit.answers, c.unit.scope.Stack, len(c.unit.eps))
		}
		return fmt.Sprint(c.kind, c.unit.key, *c.ep)
	}
	for i := range shardCount {
		for k, u := range z.units.shards[i] {
			lines = append(lines, fmt.Sprint("unit ", k, u.name, u.vips, u.aliases))
		}
		for k, claims := range z.names.shards[i] {
			lines = append(lines, fmt.Sprint("name ", k))
			for _, c := range claims {
				lines = append(lines, fmt.Sprint(k, " is ", c.kind, c.unit.key, c.ep != nil))
			}
		}
		for k, c := range z.addrs.shards[i] {
			if c.unit.name != "" {
				lines = append(lines, fmt.Sprint(k, " is ", text(c)))
			} else {
				lines = append(lines, fmt.Sprint(k, " is ", *c.ep))
			}
		}
	}
	slices.Sort(lines)
	return fmt.Sprintln(z.units.size, z.names.size, z.addrs.size, z.nodes) + strings.Join(lines, "\n")
}

// TestUpdatesLeaveNothingBehind: a Zone that follows changes has what a new one has, and never changes an earlier one.
func TestUpdatesLeaveNothingBehind(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	services, tasks := map[string]spec.Service{}, map[string]spec.Endpoint{}
	nodes := []spec.Node{{ID: "n8", Name: "a"}, {ID: "n9", Name: "b"}}
	z, before := emptyZone, contents(emptyZone)
	for i := range 300 {
		v, n := newStacks(), r.IntN(2)
		id := fmt.Sprint("s", n)
		s, ok := services[id]
		if !ok {
			s = *newStacks().service(id, "app", fmt.Sprint("10.0.0.", 2+n))
		}
		switch network, aliases := s.Spec.Networks[0].Network, s.Spec.Networks[0].Aliases; r.IntN(12) {
		case 0:
			s.Spec.Name = pick("a", "b")
		case 1:
			s.Names.Stack = pick("", "shop")
		case 2:
			s.VIPs = []spec.VIPs{{Network: pick("app", "back"), Addrs: s.VIPs[0].Addrs}}
		case 3:
			s.VIPs = []spec.VIPs{{Network: s.VIPs[0].Network, Addrs: addrs(fmt.Sprint("10.0.", r.IntN(2), ".", 2+n))}}
		case 4:
			s.Spec.Networks = []spec.NetworkAttachment{{Network: pick("app", "back"), Aliases: aliases}}
		case 5:
			s.Spec.Networks = []spec.NetworkAttachment{{Network: network, Aliases: []string{pick("a", "b")}}}
		case 6:
			nodes = []spec.Node{nodes[0], {ID: "n9", Name: pick("b", "c")}}
		default:
			e := *newStacks().task(pick("s0.1.a", "s0.2.b", "s1.1.c", "solo"), pick("n1", "n2"), "", pick("a", "c"))
			e.Addrs = addrs(fmt.Sprintf("10.0.%d.%d", 5+r.IntN(2), e.TaskName[len(e.TaskName)-1]))
			if tasks[e.Task] = e; r.IntN(3) == 0 {
				delete(tasks, e.Task)
			}
		}
		if services[id] = s; r.IntN(10) == 0 {
			delete(services, id)
		}
		v.Services, v.Endpoints = slices.Collect(maps.Values(services)), slices.Collect(maps.Values(tasks))
		v.Sort()
		options := ZoneOptions{Nodes: nodes[:min(2, r.IntN(6))]}
		next := z.Update(&v.View, options)
		got, want := contents(next), contents(NewZone(&v.View, options))
		if got != want || contents(z) != before {
			t.Fatalf("step %d has changed the Zone before it, or differs (-new, +updated):\n%s", i, goldentest.Delta(want, got))
		}
		if again := next.Update(&v.View, options); again.names != next.names || again.units != next.units {
			t.Fatalf("step %d: the same View makes new tables", i)
		}
		z, before = next, got
	}
}

func TestANewNodeGetsItsName(t *testing.T) {
	v, options := newStacks(), ZoneOptions{Nodes: []spec.Node{{ID: "n9", Name: "far"}}}
	z := NewZone(&v.View, options)
	v.Peers = append(v.Peers, spec.Peer{ID: "n5", Name: "New"})
	if got := z.Update(&v.View, options).nodes; got["new"] != "n5" || got["far"] != "n9" {
		t.Errorf("the nodes are %v", got)
	}
}
