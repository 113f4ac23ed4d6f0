package checks

import (
	"fmt"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

func TestPlainPorts(t *testing.T) {
	for _, c := range []struct{ networks, ingress, want string }{
		{"plain secure", "plain", "its clients then come over secure"},
		{"secure plain", "secure", ""},
		{"plain secure", "", ""},
		{"plain inner", "plain", ""},
	} {
		cluster := &doctor.Cluster{Networks: []*shoalv1.Network{
			{Id: "plain", Name: "plain"}, {Id: "inner", Name: "inner", Encrypted: true, Internal: true},
			{Id: "secure", Name: "secure", Encrypted: true},
		}}
		spec := &shoalv1.ServiceSpec{Name: "web"}
		for network := range strings.FieldsSeq(c.networks) {
			spec.Networks = append(spec.Networks, &shoalv1.NetworkAttachment{Network: network})
		}
		cluster.Services = []*shoalv1.Service{{Spec: spec, Ingress: c.ingress}}
		got := plainFindings(cluster)
		if len(got) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestBalancerTable(t *testing.T) {
	for want, fill := range map[string][2]int{"conn_tab_bits=20": {9000, 4096}, "IPVS has 8000 entries in 4096 buckets": {8000, 4096}} {
		got := fmt.Sprint(fillFindings(fill[0], fill[1], nil))
		if !strings.Contains(got, want) || strings.Contains(got, "too small") != (fill[0] > 2*fill[1]) {
			t.Errorf("%d entries in %d buckets: %s", fill[0], fill[1], got)
		}
	}
}
