package dns

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestMembers(t *testing.T) {
	v := sample()
	v.Endpoints = append(v.Endpoints,
		// It is being replaced by t5.
		spec.Endpoint{Task: "ta", TaskName: "rr.2.ta", Service: "s2", Slot: 2, Network: "netA", Node: "n1",
			Addrs: []netip.Addr{ip("10.0.1.30")}, State: spec.EndpointDraining},
		spec.Endpoint{Task: "tb", TaskName: "c4", Network: "netA", Node: "n1", Addrs: []netip.Addr{ip("10.0.1.31")},
			Aliases: []string{"members.www"}, State: spec.EndpointActive})
	v.Sort()
	z := NewZone(v, ZoneOptions{})
	for name, want := range map[string]string{
		"members.web":            "10.0.1.11 10.0.1.12 10.0.1.13", // the third is unhealthy
		"members.rr":             "10.0.1.14 10.0.1.15 10.0.1.16", // the third is starting
		"members.rr.3":           "10.0.1.16",
		"members.rr.3.app.shoal": "10.0.1.16",
		"members.rr.4":           "-",
		"members.rr.03":          "",
		"members.web.back":       "10.0.2.11",
		"members.shared":         "10.0.1.11 10.0.1.12 10.0.1.13",
		"members.www":            "10.0.1.31", // an alias keeps its meaning
		"members.empty":          "-",
		"members.secret":         "",
		"members.c1":             "",
		"members.example.com":    "",
		"members.":               "",
	} {
		if got := found(z, both, name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
