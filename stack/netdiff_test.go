package stack

import (
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestNetworkDifferences(t *testing.T) {
	type request = *shoalv1.CreateNetworkRequest
	// The managers chose the subnet, and this cluster encrypts all networks.
	is := &shoalv1.Network{Driver: "overlay", Subnets: []string{"10.0.1.0/24"}, Gateways: []string{"10.0.1.1"}, Encrypted: true}
	for _, c := range []struct {
		change func(request)
		want   string
	}{
		{func(request) {}, ""},
		{func(r request) { r.Subnets, r.Policy, r.Unattachable = is.Subnets, "allow", true }, ""},
		{func(r request) { r.Options = map[string]string{"encrypted": "", "icc": "true"} }, ""},
		{func(r request) { r.Internal, r.Mtu = true, 1400 }, "internal: false -> true; mtu: - -> 1400"},
		{func(r request) { r.Options = map[string]string{"encrypted": "false", "icc": "false"} }, "icc: true -> false; encrypted: true -> false"},
		{func(r request) { r.Subnets = []string{"10.9.0.0/24"} }, "subnet: [10.0.1.0/24] -> [10.9.0.0/24]"},
		{func(r request) { r.Subnets, r.Gateways = is.Subnets, []string{"10.0.1.9"} }, "gateway: [10.0.1.1] -> [10.0.1.9]"},
		{func(r request) { r.Policy, r.Labels = "deny", map[string]string{"a": "b"} }, "policy: allow -> deny; labels.a: - -> b"},
	} {
		want := &shoalv1.CreateNetworkRequest{Driver: "overlay"}
		c.change(want)
		if got := strings.Join(networkDifferences(is, want), "; "); got != c.want {
			t.Errorf("%v: %q, want %q", want, got, c.want)
		}
	}
}
