package stack

import (
	"fmt"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// TestRoutesAreHandedOver: a route moves only from a service that gives it up, and so do the proxy's ports.
func TestRoutesAreHandedOver(t *testing.T) {
	routes := func(hosts ...string) (out []spec.Route) {
		for _, host := range hosts {
			out = append(out, spec.Route{Host: host, Port: 80})
		}
		return out
	}
	now := cluster{services: map[string]*shoalv1.Service{}}
	for name, r := range map[string][]spec.Route{"old": routes("a", "b"), "pruned": routes("c"), "outside": routes("d")} {
		now.services[name] = &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Name: name, Routes: api.Routes(r)}}
	}
	ports := api.Ports([]spec.Port{{Published: 443, Target: 1, Protocol: spec.TCP, Mode: spec.PortIngress}})
	now.services["nginx"] = &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Name: "nginx", Ports: ports}, Ports: ports}
	p := &Plan{services: map[string]*servicePlan{}, pruned: map[string]*shoalv1.Service{"pruned": now.services["pruned"]}}
	for name, r := range map[string][]spec.Route{"new": routes("a", "b", "c", "d"), "old": routes("b"), "nginx": nil} {
		p.add(&servicePlan{name: name, is: now.services[name], want: spec.ServiceSpec{Routes: r}, updated: true})
	}
	p.handOver(now)
	v := p.services["new"]
	const want = "[takes route a from old takes route c from pruned takes port 443/tcp from nginx]"
	if got := fmt.Sprint(v.fields); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if left := withoutPorts(now.services["old"], v.takes).Spec.Routes; len(left) != 1 || left[0].Host != "b" {
		t.Errorf("old keeps %v", left)
	}
}
