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
		{func(r request) { r.Options = map[string]string{"encrypted": "false", "icc": "false"} }, "icc: true -> false"},
		{func(r request) { r.Subnets = []string{"10.9.0.0/24"} }, "subnet: [10.0.1.0/24] -> [10.9.0.0/24]"},
		{func(r request) { r.Subnets, r.Gateways = is.Subnets, []string{"10.0.1.9"} }, "gateway: [10.0.1.1] -> [10.0.1.9]"},
		{func(r request) { r.Policy, r.Labels = "deny", map[string]string{"a": "b"} }, "policy: allow -> deny"},
		{func(r request) { r.Ipv6 = true }, "enable_ipv6: false -> true"},
		{func(r request) { r.Subnets, r.Ipv6 = is.Subnets, true }, "enable_ipv6: false -> true"},
	} {
		want := &shoalv1.CreateNetworkRequest{Driver: "overlay"}
		c.change(want)
		if got := strings.Join(networkDifferences(is, want), "; "); got != c.want {
			t.Errorf("%v: %q, want %q", want, got, c.want)
		}
	}
}

// TestAttachable: an import keeps the setting, and the stack's own files can be deployed over it later.
func TestAttachable(t *testing.T) {
	closed := networkRequest{Name: "app", Driver: "overlay"}
	open := networkRequest{Name: "app", Driver: "overlay", Attachable: true}
	for name, c := range map[string]struct {
		network             networkRequest
		imports, attachable bool
	}{
		"import":             {closed, true, false},
		"import, attachable": {open, true, true},
		"stack file":         {closed, false, true},
	} {
		p := &Plan{objects: &Objects{}, settings: Settings{Import: c.imports}}
		if _, err := p.network(c.network, nil); err != nil || len(p.Warnings) > 0 {
			t.Errorf("%s: %v, with the warnings %q", name, err, p.Warnings)
		}
		if req, err := p.networkRequest(c.network); err != nil || req.Unattachable == c.attachable {
			t.Errorf("%s: the request is %v, %v", name, req, err)
		}
	}
	p, imported := &Plan{objects: &Objects{}}, &shoalv1.Network{Name: "app", Driver: "overlay", Unattachable: true}
	if ch, err := p.network(closed, imported); err != nil || ch.Action != Keep {
		t.Errorf("a file without attachable: %v, %v", ch, err)
	}
	if _, err := p.network(open, imported); err == nil || !strings.Contains(err.Error(), "attachable: false -> true") {
		t.Errorf("a file with attachable: %v", err)
	}
}
