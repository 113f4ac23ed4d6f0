package checks

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/spec"
)

func TestFloatingTraffic(t *testing.T) {
	for want, change := range map[string]func(*spec.View){
		"":                             func(*spec.View) {},
		"no node holds the address":    func(v *spec.View) { v.Holders = nil },
		"is unreachable over VXLAN":    func(v *spec.View) { v.Peers[1].Dark = true },
		"lacks WireGuard":              func(v *spec.View) { v.Networks[0].Encrypted = true },
		"bridge network app is only":   func(v *spec.View) { v.Networks[0].Driver = spec.DriverBridge },
		"network app has no IPv6 subn": func(v *spec.View) { v.Addresses[0].Addrs[0] = netip.MustParseAddr("2001:db8::1") },
	} {
		v := &spec.View{
			Self: "n1", Peers: []spec.Peer{{ID: "n1"}, {ID: "n2", Name: "node2"}}, Holders: map[string]string{"a": "n2"},
			Addresses: []spec.Address{{ID: "a", Name: "public", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.100")}}},
			Networks:  []spec.Network{{ID: "net", Name: "app"}},
			Services:  []spec.Service{{ID: "s", Ingress: "net", Spec: spec.ServiceSpec{Name: "mail", Egress: "public"}}},
			Sandboxes: []spec.Sandbox{{Service: "s"}},
		}
		change(v)
		got := doctortest.Run(t, &doctor.Node{View: func() *spec.View { return v }}, FloatingTraffic)
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
