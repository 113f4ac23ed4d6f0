package dns

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestNamesLeadOverEncryptedNetworks(t *testing.T) {
	const plain, secure = "10.0.1.100", "10.0.2.100"
	allow := func(from, to []string) func(*spec.View) {
		return func(v *spec.View) { v.Services[0].Spec.AllowFrom, v.Services[1].Spec.AllowTo = from, to }
	}
	deny := func(v *spec.View) { v.Networks[1].Policy = spec.PolicyDeny }
	for _, c := range []struct {
		why, name, want string
		change          func(*spec.View)
	}{
		{why: "a service", name: "api", want: secure},
		{why: "an alias on the other network", name: "www", want: secure},
		{why: "replicas", name: "tasks.api", want: "10.0.2.1"},
		{why: "members", name: "members.api", want: "10.0.2.1"},
		{why: "a slot", name: "api.1", want: "10.0.2.1"},
		{why: "a task", name: "api.1.a", want: "10.0.2.1"},
		{why: "a node", name: "api.node1", want: "10.0.2.1"},
		{why: "a chosen network", name: "api.plain", want: plain},
		{"replicas that still join", "api", plain, func(v *spec.View) { v.Endpoints[1].State = spec.EndpointStarting }},
		{"a network that still turns encryption on", "api", plain, func(v *spec.View) {
			v.Networks[1].Encrypted, v.Networks[1].Encrypting = false, spec.EncryptAccept
		}},
		{"a bridge, which no packet leaves", "api", plain, func(v *spec.View) { v.Networks[0].Driver = spec.DriverBridge }},
		{"a network that refuses the client", "api", plain, deny},
		{"a network without ICC", "api", plain, func(v *spec.View) { v.Networks[1].Options = map[string]string{spec.OptICC: "false"} }},
		{"a rule for the client", "api", secure, func(v *spec.View) { deny(v); allow([]string{"service=front"}, nil)(v) }},
		{"a rule for the encrypted network", "api", secure, allow([]string{"network=secure"}, nil)},
		{"the server's rule for the other one", "api", plain, allow([]string{"network=plain"}, nil)},
		{"the client's rule for the other one", "api", plain, allow(nil, []string{"network=plain"})},
	} {
		both := []spec.NetworkAttachment{{Network: "p", Aliases: []string{"www"}}, {Network: "s"}}
		replica := spec.Endpoint{Task: "a", TaskName: "api.1.a", Service: "api", Slot: 1, Node: "n1", State: spec.EndpointActive}
		v := &spec.View{
			Peers:    []spec.Peer{{ID: "n1", Name: "node1"}},
			Networks: []spec.Network{{ID: "p", Name: "plain"}, {ID: "s", Name: "secure", Encrypted: true}},
			Services: []spec.Service{
				{ID: "api", Spec: spec.ServiceSpec{Name: "api", Networks: both}, VIPs: []spec.VIPs{
					{Network: "p", Addrs: addrs(plain)}, {Network: "s", Addrs: addrs(secure)},
				}},
				{ID: "front", Spec: spec.ServiceSpec{Name: "front", Networks: []spec.NetworkAttachment{{Network: "p"}, {Network: "s"}}}},
			},
			Endpoints: []spec.Endpoint{replica, replica},
		}
		v.Endpoints[0].Network, v.Endpoints[0].Addrs = "p", addrs("10.0.1.1")
		v.Endpoints[1].Network, v.Endpoints[1].Addrs = "s", addrs("10.0.2.1")
		if c.change != nil {
			c.change(v)
		}
		v.Sort()
		if got := found(NewZone(v, ZoneOptions{}), &Asker{Service: "front", Networks: []string{"p", "s"}}, c.name); got != c.want {
			t.Errorf("%s: %s is %q, want %q", c.why, c.name, got, c.want)
		}
	}
}
