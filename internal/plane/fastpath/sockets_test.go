package fastpath

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

var addr = netip.MustParseAddr

// socketView has one network with a replica of web, two tasks in one namespace, and a container of another program.
func socketView() *spec.View {
	on := []spec.Attachment{{Network: "n1"}}
	return &spec.View{Complete: true,
		Networks: []spec.Network{{ID: "n1", VNI: 4097, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24"), netip.MustParsePrefix("fd00::/64")}}},
		Services: []spec.Service{{ID: "web", VIPs: []spec.VIPs{{Network: "n1", Addrs: []netip.Addr{addr("fd00::2"), addr("10.0.1.2")}}}}},
		Sandboxes: []spec.Sandbox{{Netns: "replica", Service: "web", Attachments: on}, {Netns: "client", Attachments: on},
			{Netns: "client", Attachments: on}, {Netns: "podman", Foreign: true, Attachments: on}},
	}
}

func someServers(spec.Network) []Server {
	return []Server{
		{VIP: addr("10.0.1.2"), Backends: []Backend{{addr("10.0.1.10"), 1}}},
		{VIP: addr("10.0.1.3"), Backends: []Backend{{addr("10.0.1.11"), 0}}},
		{VIP: addr("10.0.1.4")},
		{VIP: addr("10.0.1.5"), Backends: []Backend{{addr("10.0.1.12"), MaxSlots}}},
		{VIP: addr("10.0.1.6"), Backends: []Backend{{addr("10.0.1.13"), MaxSlots}, {addr("10.0.1.14"), 0}}},
		{VIP: addr("fd00::2"), Backends: []Backend{{addr("fd00::10"), 1}}},
	}
}

func TestWhatSocketsBalance(t *testing.T) {
	s := DesiredSockets(socketView(), someServers)
	for _, c := range []struct {
		why, from, to string
		want          bool
	}{
		{"a plain virtual IP", "client", "10.0.1.2", true},
		{"the task's own service", "replica", "10.0.1.2", false},
		{"another service", "replica", "10.0.1.5", true},
		{"another program's namespace", "podman", "10.0.1.2", false},
		{"all replicas drain", "client", "10.0.1.3", false},
		{"no replica", "client", "10.0.1.4", false},
		{"too many slots", "client", "10.0.1.6", false},
		{"IPv6", "client", "fd00::2", false},
		{"no virtual IP", "client", "10.0.1.10", false},
	} {
		if got := s.Balances(c.from, addr(c.to)); got != c.want {
			t.Errorf("%s: balanced in the socket: %t, want %t", c.why, got, c.want)
		}
	}
	if len(s.Callers) != 2 {
		t.Errorf("callers %v, want one for each of two namespaces", s.Callers)
	}
	if _, ok := s.Server(4097, addr("10.0.1.3")); !ok {
		t.Error("replicas that drain aren't listed, so their connections would be reset")
	}
}

func TestNetworksWithSockets(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*spec.View)
		want   bool
	}{
		"rules":     {func(v *spec.View) { v.Networks[0].Policy = spec.PolicyDeny }, true},
		"icc=false": {func(v *spec.View) { v.Networks[0].Options = map[string]string{spec.OptICC: "false"} }, false},
		"bridge":    {func(v *spec.View) { v.Networks[0].Driver = spec.DriverBridge }, false},
	} {
		v := socketView()
		c.change(v)
		if s := DesiredSockets(v, someServers); len(s.Callers) > 0 != c.want || Desired(v).Networks[0].Sockets != c.want {
			t.Errorf("%s: %+v, want callers and their program: %t", name, s, c.want)
		}
	}
}

// TestIncompleteView: a new agent keeps the servers of its predecessor, and uses none.
func TestIncompleteView(t *testing.T) {
	v := socketView()
	have := Sockets{Servers: DesiredSockets(v, someServers).Servers}
	v.Complete = false
	if ops := DiffSockets(DesiredSockets(v, someServers), have); len(ops) != 0 {
		t.Errorf("%v, want nothing", ops)
	}
}

// TestDiffSockets: the operations lead to what is wanted, and change callers last.
func TestDiffSockets(t *testing.T) {
	draw := func(t *rapid.T) (s Sockets) {
		for i := range byte(6) {
			if weight := rapid.IntRange(-1, 2).Draw(t, "weight"); weight >= 0 {
				s.Servers = append(s.Servers, Server{VNI: uint32(i / 3), VIP: netip.AddrFrom4([4]byte{10, 0, 0, i % 3}),
					Random: rapid.Bool().Draw(t, "random"), Backends: []Backend{{addr("10.0.0.9"), weight}}})
			}
			if rapid.Bool().Draw(t, "caller") {
				s.Callers = append(s.Callers, Caller{Netns: string('a' + i), VNI: rapid.Uint32Max(1).Draw(t, "vni")})
			}
		}
		return s
	}
	rapid.Check(t, func(t *rapid.T) {
		want, have := draw(t), draw(t)
		want.Complete, have.Absent = true, []string{"a"}
		ops := DiffSockets(want, have)
		for i, op := range ops {
			switch op := op.(type) {
			case SetServer:
				have.Servers = slices.DeleteFunc(have.Servers, func(s Server) bool { return s.Compare(op.Want) == 0 })
				if len(op.Want.Backends) > 0 {
					have.Servers = append(have.Servers, op.Want)
				}
			case SetCallers:
				if have.Callers = op.Want; i != len(ops)-1 {
					t.Fatalf("callers before servers: %v", ops)
				}
			}
		}
		slices.SortFunc(have.Servers, Server.Compare)
		present := slices.DeleteFunc(slices.Clone(want.Callers), func(c Caller) bool { return c.Netns == "a" })
		if !slices.EqualFunc(have.Servers, want.Servers, func(a, b Server) bool { return reflect.DeepEqual(a, b) }) || !slices.Equal(have.Callers, present) {
			t.Fatalf("after %v: %+v, want %+v", ops, have, want)
		}
		if again := DiffSockets(want, have); len(again) != 0 {
			t.Fatalf("still to do: %v", again)
		}
	})
}
