package multicast

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func addrs(list ...string) (out []netip.Addr) {
	for _, s := range list {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

// sample has web.1 on this node, db.1 and db.2 on the second, and a single task on the third.
func sample() *spec.View {
	on := []spec.NetworkAttachment{{Network: "n"}}
	endpoint := func(task, service, node, addr string, groups ...string) spec.Endpoint {
		return spec.Endpoint{Task: task, Service: service, Node: node, Network: "n", Addrs: addrs(addr), Groups: addrs(groups...)}
	}
	return &spec.View{
		Self: "a", Instance: "shoal", Complete: true,
		Peers: []spec.Peer{{ID: "a", Number: 1}, {ID: "b", Number: 2}, {ID: "c", Number: 3, Dark: true}},
		Networks: []spec.Network{{ID: "n", Name: "app", Options: map[string]string{spec.OptMulticast: ""},
			Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/23")}}, {ID: "plain"}},
		Services: []spec.Service{
			{ID: "d", Spec: spec.ServiceSpec{Name: "db", Networks: on}}, {ID: "w", Spec: spec.ServiceSpec{Name: "web", Networks: on}},
		},
		Sandboxes: []spec.Sandbox{{Task: "web1web1web1", Service: "w",
			Attachments: []spec.Attachment{{Network: "n", Addrs: addrs("10.0.0.2")}}}},
		Endpoints: []spec.Endpoint{
			endpoint("db1", "d", "b", "10.0.0.3", "239.1.1.1", "239.2.2.2"),
			endpoint("db2", "d", "b", "10.0.0.4", "239.1.1.1", "ff05::1"),
			endpoint("one", "", "c", "10.0.0.5", "10.0.0.2", "239.2.2.2"),
			endpoint("web1web1web1", "w", "a", "10.0.0.2", "239.1.1.1"),
		},
	}
}

func TestDesired(t *testing.T) {
	v := sample()
	s := Desired(v)
	if len(s.Networks) != 1 || s.Networks[0].Admissions != nil {
		t.Fatalf("want one network without rules: %+v", s)
	}
	// A unicast address is no group, and a task without IPv6 gets none.
	const want = "[{10.0.1.255 [shpweb1web1web1] [2 3]} {224.0.0.1 [shpweb1web1web1] [2 3]} " +
		"{224.0.0.251 [shpweb1web1web1] [2 3]} {239.1.1.1 [shpweb1web1web1] [2]} " +
		"{239.2.2.2 [] [2 3]} {255.255.255.255 [shpweb1web1web1] [2 3]}]"
	if got := fmt.Sprint(s.Networks[0].Groups); got != want {
		t.Errorf("groups:\n got %s\nwant %s", got, want)
	}
	if v.Sandboxes = nil; Desired(v).Networks[0].Groups != nil {
		t.Error("a node without tasks has groups")
	}
	if v.Complete = false; Desired(v).Networks != nil {
		t.Error("an incomplete View changes the kernel")
	}
}

func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, policy   string
		webFrom, dbTo  []string
		any, somePorts string // of the senders that web accepts
	}{
		{"deny", spec.PolicyDeny, nil, nil, "[10.0.0.2]", "[]"},
		{"service", "", []string{"service=db"}, nil, "[10.0.0.2 10.0.0.3 10.0.0.4]", "[]"},
		{"network", spec.PolicyDeny, []string{"network=app:53"}, nil, "[10.0.0.2]", "[10.0.0.3:53 10.0.0.4:53 10.0.0.5:53]"},
		{"other network", "", []string{"network=other"}, nil, "[10.0.0.2]", "[]"},
		{"tcp", "", []string{"service=db:53/tcp"}, nil, "[10.0.0.2]", "[]"},
		{"range", "", []string{"0.0.0.0/0"}, nil, "[10.0.0.2]", "[]"},
		{"sender", "", nil, []string{"none"}, "[10.0.0.2 10.0.0.5]", "[]"},
		{"both", "", []string{"service=db:53", "service=db:54/udp"}, []string{"service=web:54", "service=web:55"},
			"[10.0.0.2]", "[10.0.0.3:54 10.0.0.4:54]"},
	} {
		v := sample()
		v.Networks[0].Policy, v.Services[0].Spec.AllowTo, v.Services[1].Spec.AllowFrom = c.policy, c.dbTo, c.webFrom
		got := Desired(v).Networks[0].Admissions["w"]
		if fmt.Sprint(got.Any) != c.any || fmt.Sprint(got.Ports) != c.somePorts {
			t.Errorf("%s: web accepts %v, want %s and %s", c.name, got, c.any, c.somePorts)
		}
	}
}

func TestMembers(t *testing.T) {
	v, to := sample(), netip.MustParseAddr("239.2.2.2")
	v.Services[0].Spec.AllowFrom = []string{"service=web:53"}
	n, ok := NetworkFor(v, "web1web1web1", to)
	if _, unicast := NetworkFor(v, "web1web1web1", netip.MustParseAddr("10.0.0.255")); !ok || unicast {
		t.Fatalf("the group has a network: %t; an address in the middle of the subnet: %t", ok, unicast)
	}
	for port, want := range map[uint16][]string{53: {Delivered, Unreachable}, 54: {Refused, Unreachable}} {
		var got []string
		for _, m := range Members(v, n, "web1web1web1", to, port) {
			got = append(got, m.Fate())
		}
		if !slices.Equal(got, want) {
			t.Errorf("port %d: %v, want %v", port, got, want)
		}
	}
}
