package checks

import (
	"fmt"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

func TestPlainNames(t *testing.T) {
	for _, c := range []struct{ front, api, want string }{
		{"plain secure", "secure plain", "in front the name api leads over network plain"},
		{"secure plain", "plain secure", "call it as front.secure"},
		{"other plain secure", "secure plain", "call it as api.secure"},
		{"secure plain", "secure plain", ""},
		{"plain secure", "secure", ""},
		{"plain secure", "plain", ""},
		{"other secure", "plain secure", ""},
	} {
		cluster := &doctor.Cluster{Networks: []*shoalv1.Network{
			{Id: "plain", Name: "plain"}, {Id: "other", Name: "other"}, {Id: "secure", Name: "secure", Encrypted: true},
		}}
		for _, s := range [][2]string{{"front", c.front}, {"api", c.api}} {
			spec := &shoalv1.ServiceSpec{Name: s[0]}
			for network := range strings.FieldsSeq(s[1]) {
				spec.Networks = append(spec.Networks, &shoalv1.NetworkAttachment{Network: network})
			}
			cluster.Services = append(cluster.Services, &shoalv1.Service{Spec: spec})
		}
		got := plainFindings(cluster)
		if len(got) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("front on %s, api on %s: got %v, want %q", c.front, c.api, got, c.want)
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
