package dataplane

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// Few names and addresses are drawn, so that they often collide.

func drawName(r *rand.Rand, prefix string) string { return fmt.Sprint(prefix, 1+r.IntN(5)) }

func drawPlace(r *rand.Rand) (network string, addrs []netip.Addr) {
	i := r.IntN(2)
	for range 1 + r.IntN(2) {
		addrs = append(addrs, addrOf(10, 1+i, 1+r.IntN(9)))
	}
	return []string{"a", "b"}[i], addrs
}

func drawService(r *rand.Rand, version uint64) spec.Service {
	network, addrs := drawPlace(r)
	s := spec.Service{ID: drawName(r, "s"), Version: version, VIPs: []spec.VIPs{{Network: network, Addrs: addrs}},
		Spec: spec.ServiceSpec{Name: drawName(r, "name"), EndpointMode: spec.EndpointModeVIP, Networks: []spec.NetworkAttachment{{Network: network}}}}
	for range r.IntN(3) {
		switch r.IntN(7) {
		case 0:
			s.Spec.EndpointMode = spec.EndpointModeDNSRR
		case 1:
			s.Spec.AllowFrom = []string{drawName(r, "service=name"), drawName(r, "service=name") + ":80"}
		case 2:
			s.Spec.AllowTo = []string{drawName(r, "service=name"), "network=a"}
		case 3:
			s.Spec.Balance.Prefer = []string{spec.PreferNode}
		case 4:
			s.Ingress, s.Spec.Routes = network, []spec.Route{{Host: "a.test", Port: 80}}
		default:
			mode := *one(r, []string{spec.PortIngress, spec.PortLocal})
			s.Ingress, s.Ports = network, []spec.Port{{Published: uint16(80 + r.IntN(3)), Target: 80, Protocol: spec.TCP, Mode: mode}}
		}
	}
	return s
}

func drawEndpoint(r *rand.Rand) spec.Endpoint {
	e := spec.Endpoint{Task: drawName(r, "t"), Node: drawName(r, "n"), State: spec.EndpointState(r.IntN(spec.EndpointStates))}
	if e.Network, e.Addrs = drawPlace(r); r.IntN(5) > 0 {
		e.Service = drawName(r, "s")
	}
	return e
}

// nextView returns a View that differs in a few random things. Its services and endpoints are shared as in an agent.
func nextView(r *rand.Rand, was *spec.View, version uint64) *spec.View {
	v := clone(was)
	for range 1 + r.IntN(3) {
		switch n := r.IntN(20); {
		case n < 4:
			v.Catalog = v.Catalog.Edit([]*spec.Service{new(drawService(r, version))}, nil)
		case n < 6:
			v.Catalog = v.Catalog.Edit(nil, []string{drawName(r, "s")})
		case n < 10:
			v.Roster = v.Roster.Edit([]*spec.Endpoint{new(drawEndpoint(r))}, nil)
		case n < 13 && len(v.Roster.All()) > 0:
			v.Roster = v.Roster.Edit(nil, []*spec.Endpoint{*one(r, v.Roster.All())})
		case n < 14:
			v.Away = []spec.Endpoint{drawEndpoint(r)}[:r.IntN(2)]
		case n < 16:
			b := one(r, v.Sandboxes)
			b.Attachments[0].Network, b.Attachments[0].Addrs = drawPlace(r)
			b.Service, b.Ports = drawName(r, "s"), []spec.Port{{Published: 90, Target: 90, Protocol: spec.TCP, Mode: spec.PortHost}}[:r.IntN(4)/3]
		case n < 17:
			w := one(r, v.Networks)
			w.Policy, w.Version = *one(r, []string{"", "", spec.PolicyDeny}), version
		default:
			names := []string{"peer alive", "peer dark", "peer away", "peer MTU", "peer moves", "network changes", "complete", "level"}
			changes[*one(r, names)](r, v)
		}
	}
	return v
}

// TestUpdatesAreAsWanted: after any series of changes, what each plane has updated equals what it would make anew.
func TestUpdatesAreAsWanted(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 3))
		was := viewOf(r)
		was.Catalog, was.Services, was.Roster, was.Endpoints = was.AllServices(), nil, was.AllEndpoints(), nil
		was.Sandboxes = was.Sandboxes[:2]
		var wires overlay.Memo
		var vips vip.Memo
		var rules policy.Memo
		wires.Desired(was)
		plain, ports, lastRules := vips.Desired(was), ingress.Desired(was), rules.Desired(was)
		for step := range uint64(40) {
			v := nextView(r, was, 100*(step+1))
			c, on := v.Changes(was), v.ChangedOn(was)
			if ingress.Differs(v, was, c) {
				ports = ingress.Desired(v)
			}
			plain = plain.Update(v, on)
			nextRules := rules.Update(v, c, on)
			for name, same := range map[string]bool{
				"overlay":        overlay.Target{}.Same(wires.Update(v, c, on), overlay.Desired(v)),
				"vip":            reflect.DeepEqual(vips.Update(v, c, on), vip.Desired(v)),
				"vip by network": reflect.DeepEqual(plain, vip.Desired(v)),
				"ingress":        ingress.Target{}.Same(ports, ingress.Desired(v)),
				"policy":         policy.Target{}.Same(nextRules, policy.Desired(v)),
				"earlier policy": policy.Target{}.Same(lastRules, policy.Desired(was)),
			} {
				if !same {
					t.Fatalf("seed %d, step %d: %s differs after changes %b on %v", seed, step, name, c, on)
				}
			}
			was, lastRules = v, nextRules
		}
	}
}

// TestUpdatesOfPlainViews is the same for Views with plain lists, from which networks, nodes and sandboxes go.
func TestUpdatesOfPlainViews(t *testing.T) {
	names := slices.Sorted(maps.Keys(changes))
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		was := viewOf(r)
		var wires overlay.Memo
		var vips vip.Memo
		wires.Desired(was)
		vips.Desired(was)
		for _, i := range r.Perm(len(names))[:12] {
			v := clone(was)
			changes[names[i]](r, v)
			c, on := v.Changes(was), v.ChangedOn(was)
			if !(overlay.Target{}).Same(wires.Update(v, c, on), overlay.Desired(v)) {
				t.Fatalf("%s, seed %d: the overlay's want differs on other networks than %v", names[i], seed, on)
			}
			if !reflect.DeepEqual(vips.Update(v, c, on), vip.Desired(v)) {
				t.Fatalf("%s, seed %d: the balancers' want differs on other networks than %v", names[i], seed, on)
			}
			was = v
		}
	}
}

// judge refuses the endpoints of one task, and notes what it is asked.
type judge struct {
	bad, was string
	asked    map[[3]string]bool
}

func (j *judge) refused(e spec.Endpoint) bool {
	j.asked[[3]string{e.Task, e.Network, e.Node}] = true
	return e.Task == j.bad
}

func (j *judge) Dropped(e spec.Endpoint) { delete(j.asked, [3]string{e.Task, e.Network, e.Node}) }

func (j *judge) Unsettled() (out []spec.Endpoint) {
	for k := range j.asked {
		if k[0] == j.bad || k[0] == j.was {
			out = append(out, spec.Endpoint{Task: k[0], Network: k[1], Node: k[2]})
		}
	}
	return out
}

// TestEndpointsFollowGossip: a View that asks only about news has the same endpoints as one that asks about all.
func TestEndpointsFollowGossip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 4))
	var kept heard
	snapshot, present, j := gossip.Snapshot{}, map[string]bool{}, &judge{asked: map[[3]string]bool{}}
	for step := range 3000 {
		switch j.was = j.bad; r.IntN(10) {
		case 0:
			present = *one(r, []map[string]bool{{}, {"a": true}, {"a": true, "b": true}})
		case 1:
			j.bad = drawName(r, "t")
		case 2:
			snapshot.Away = []spec.Endpoint{drawEndpoint(r)}
			snapshot.Away[0].Node = "away"
		default:
			snapshot.Roster = snapshot.Roster.Edit([]*spec.Endpoint{new(drawEndpoint(r))}, []*spec.Endpoint{new(drawEndpoint(r))})
		}
		var got, want spec.View
		all := &judge{bad: j.bad, asked: map[[3]string]bool{}}
		kept.take(&got, inputs{gossip: &snapshot, refused: j.refused, verdicts: j}, present)
		new(heard).take(&want, inputs{gossip: &snapshot, refused: all.refused}, present)
		if c := got.Changes(&want); c != 0 || !maps.Equal(j.asked, all.asked) {
			t.Fatalf("step %d: changes %b; asked about %v, want %v", step, c, j.asked, all.asked)
		}
	}
}

// TestOneMoreServiceAllocatesLittle: the number of allocations stands for the work, and depends on no machine.
func TestOneMoreServiceAllocatesLittle(t *testing.T) {
	allocations := func(services int) float64 {
		v, next := viewOf(rand.New(rand.NewPCG(1, 1))), 0
		v.Services, v.Endpoints, v.Networks[0].Subnets = nil, nil, []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
		grown := func(by int) *spec.View {
			c := *v
			var put []*spec.Service
			var replicas []*spec.Endpoint
			for range by {
				next += 2
				id, a := fmt.Sprint("s", next), netip.AddrFrom4([4]byte{10, 1, byte(1 + next>>8), byte(next)})
				put = append(put, &spec.Service{ID: id, VIPs: []spec.VIPs{{Network: "a", Addrs: []netip.Addr{a}}}, Spec: spec.ServiceSpec{
					Name: id, EndpointMode: spec.EndpointModeVIP, Networks: []spec.NetworkAttachment{{Network: "a"}}, AllowFrom: []string{"service=s2"}}})
				replicas = append(replicas, &spec.Endpoint{Task: id, Service: id, Network: "a", Node: "n2", Addrs: []netip.Addr{a.Next()},
					State: spec.EndpointActive})
			}
			c.Catalog, c.Roster = c.Catalog.Edit(put, nil), c.Roster.Edit(replicas, nil)
			return &c
		}
		var wires overlay.Memo
		var vips vip.Memo
		var rules policy.Memo
		v = grown(services)
		wires.Desired(v)
		vips.Desired(v)
		rules.Desired(v)
		return testing.AllocsPerRun(10, func() {
			was := v
			v = grown(1)
			c, on := v.Changes(was), v.ChangedOn(was)
			wires.Update(v, c, on)
			vips.Update(v, c, on)
			rules.Update(v, c, on)
		})
	}
	if few, many := allocations(10), allocations(3000); many > 1.5*few {
		t.Errorf("%.0f allocations with 3,000 services, %.0f with 10", many, few)
	}
}

// A node that dies costs the virtual IPs of its own replicas, and not all others of their network.
func TestDeadNodeAllocatesLittle(t *testing.T) {
	allocations := func(services int) float64 {
		v := viewOf(rand.New(rand.NewPCG(1, 1)))
		v.Services, v.Endpoints, v.Networks[0].Subnets = nil, nil, []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
		dies := slices.IndexFunc(v.Peers, func(p spec.Peer) bool { return p.ID != v.Self })
		var put []*spec.Service
		var replicas []*spec.Endpoint
		for i, node := 0, v.Peers[dies].ID; i < services; i, node = i+1, v.Self {
			id, a := fmt.Sprint("s", i), netip.AddrFrom4([4]byte{10, 1, byte(1 + i>>7), byte(2 * i)})
			put = append(put, &spec.Service{ID: id, VIPs: []spec.VIPs{{Network: "a", Addrs: []netip.Addr{a}}},
				Spec: spec.ServiceSpec{Name: id, EndpointMode: spec.EndpointModeVIP}})
			replicas = append(replicas, &spec.Endpoint{Task: id, Service: id, Network: "a", Node: node,
				Addrs: []netip.Addr{a.Next()}, State: spec.EndpointActive})
		}
		v.Catalog, v.Roster = v.Catalog.Edit(put, nil), v.Roster.Edit(replicas, nil)
		var vips vip.Memo
		vips.Desired(v)
		return testing.AllocsPerRun(10, func() {
			was := v
			v = new(*was)
			v.Peers = slices.Clone(v.Peers)
			if v.Peers[dies].Liveness = spec.PeerDead; was.Peers[dies].Liveness == spec.PeerDead {
				v.Peers[dies].Liveness = spec.PeerAlive
			}
			vips.Update(v, v.Changes(was), v.ChangedOn(was))
		})
	}
	if few, many := allocations(10), allocations(1000); many > 1.5*few {
		t.Errorf("%.0f allocations with 1,000 services, %.0f with 10", many, few)
	}
}
