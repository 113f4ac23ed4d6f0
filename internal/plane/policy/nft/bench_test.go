package nft

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/spec"
)

// BenchmarkChange: a task comes, on a network that denies by default and has many services. The
// time per service should stay the same.
func BenchmarkChange(b *testing.B) {
	for _, n := range []int{200, 2000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			net := network
			net.Policy = spec.PolicyDeny
			net.Subnets, net.Gateways = []netip.Prefix{netip.MustParsePrefix("10.64.0.0/16")}, []netip.Addr{netip.MustParseAddr("10.64.0.1")}
			prefix := nltest.Prefix(b, "polb")
			v := &spec.View{Self: "node", Instance: prefix, Complete: true, Networks: []spec.Network{net}}
			nltest.Add(b, spec.OverlayNetns(prefix, net))
			addr := func(i int) []netip.Addr {
				return []netip.Addr{netip.AddrFrom4([4]byte{10, 64, byte(10 + i>>8), byte(i)})}
			}
			for i := range n {
				id := fmt.Sprintf("svc%09d", i)
				v.Services = append(v.Services, spec.Service{ID: id, Spec: spec.ServiceSpec{Name: id, AllowFrom: []string{fmt.Sprintf("service=svc%09d:80", (i+1)%n)}, Networks: []spec.NetworkAttachment{{Network: net.ID}}}})
				v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: id, Service: id, Network: net.ID, Addrs: addr(i), Node: "other"})
			}
			v.Sort()
			notices, err := nl.Listen("")
			if err != nil {
				b.Fatal(err)
			}
			defer notices.Close()
			target := policy.Target{Dataplane: New(Config{Notices: notices})}
			pass := func() {
				want := policy.Desired(v)
				have, err := target.Observe(context.Background(), want)
				if err != nil {
					b.Fatal(err)
				}
				ops, _ := target.Diff(want, have, time.Now())
				for _, op := range ops {
					if err := target.Apply(context.Background(), op); err != nil {
						b.Fatal(err)
					}
				}
			}
			pass()
			pass()
			i := 0
			for b.Loop() {
				v.Endpoints[0].Addrs = addr(n + i%1000)
				i++
				pass()
				pass() // as the notice of the change has the loop do
			}
		})
	}
}
