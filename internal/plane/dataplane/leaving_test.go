package dataplane

import (
	"testing"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/spec"
)

// TestPortsMoveAfterTheBalancer: ports leave a network only when this node has applied the new one, also if the
// replicas drain sooner.
func TestPortsMoveAfterTheBalancer(t *testing.T) {
	in := sources()
	in.managers, in.leavers = &managers{}, &leavers{}
	assign := func(version uint64, network string) {
		a := *in.assigned
		a.Services = []spec.Service{{ID: "web", Version: version, Ingress: network,
			Ports: []spec.Port{{Published: 80, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}},
			Spec:  spec.ServiceSpec{Networks: []spec.NetworkAttachment{{Network: network}}}}}
		in.assigned = &a
	}
	announce := func(onApp, onDB spec.EndpointState) {
		all := []spec.Endpoint{ep("t", "app", "n2", onApp), ep("t", "db", "n2", onDB)}
		all[0].Service, all[1].Service = "web", "web"
		in.gossip = &gossip.Snapshot{Synced: true, Endpoints: all}
	}
	expect := func(when, network string, waits bool) {
		t.Helper()
		v := compose(in)
		at, x := v.AllServices().Get("web").Ingress, in.leavers.left["web"]
		waiting := x != nil && x.waits
		if e := v.AllEndpoints().Find("t", at, "n2"); at != network || e.State != spec.EndpointActive || waiting != waits {
			t.Fatalf("%s: the port leads to %s with a replica that is %s, waits %t; want %s, %t",
				when, at, e.State, waiting, network, waits)
		}
	}

	assign(1, "app")
	announce(spec.EndpointActive, spec.EndpointActive)
	expect("at first", "app", false)
	assign(2, "db")
	expect("before the replica drains", "app", false)
	announce(spec.EndpointDraining, spec.EndpointActive)
	expect("when it drains", "app", true)
	in.leavers.offered(generations{5, 7})
	in.leavers.applied = generations{5, 6}
	expect("while a plane is behind", "app", true)
	if first := in.leavers.offered(generations{6, 8}); first[1] != 7 {
		t.Errorf("waits for %v: later Views put the move off", first)
	}
	in.leavers.applied = generations{5, 7}
	expect("when the planes have followed", "db", false)
	assign(3, "db")
	expect("after another change of the service", "db", false)

	assign(4, "app")
	announce(spec.EndpointActive, spec.EndpointDraining)
	expect("in a rollback", "db", true)
	assign(5, "db")
	announce(spec.EndpointActive, spec.EndpointActive)
	expect("in a rollback of ports that haven't moved", "db", false)
}
