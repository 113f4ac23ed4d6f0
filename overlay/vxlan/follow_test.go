package vxlan

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/overlay"
)

// followed are changes of which Observe reads only a part. FAR and FAR6 are addresses with a route to another node.
var followed = []mutation{
	"ip addr add 10.0.1.201/32 dev lo scope host label lo:vip", "ip addr del 10.0.1.201/32 dev lo label lo:vip",
	"ip addr add 10.0.1.202/32 dev lo scope host label lo:vip", "ip route del local 10.0.1.202 dev lo table local",
	"ip route add local 10.0.1.203 dev lo table local proto kernel scope host",
	"ip route del FAR", "ip route replace FAR via 169.254.64.9 dev vx onlink proto 83",
	"ip route append FAR via 169.254.64.8 dev vx onlink proto 83", "ip route replace FAR dev DEV", "ip route prepend FAR dev DEV",
	"ip route replace FAR via 169.254.64.9 dev vx onlink proto 83 mtu lock 1300",
	"ip route add 10.0.1.204 via 169.254.64.9 dev vx onlink proto 83", "ip route add 10.0.1.205 dev DEV table 77",
	"ip route add 10.0.1.206 nexthop via 169.254.64.8 dev vx onlink nexthop via 169.254.64.9 dev vx onlink",
	"ip -6 route del FAR6", "ip -6 route append FAR6 via fe80::99 dev vx proto 83", "ip -6 route replace FAR6 dev DEV",
	"ip route add 10.0.1.207 dev DEV tos 0x10", "ip route del ROUTE", "ip route add 10.0.1.0/26 dev DEV",
	"ip addr flush dev DEV", "ip addr add 10.0.1.77/32 dev DEV", "ip link del DEV", "ip link set DEV down",
	"ip link set DEV down name renamed0", "ip link set DEV alias nobody", "ip link set DEV up mtu 1300",
}

// TestFollowsNotices: after some changes, a Dataplane that goes by notices finds what a new one reads, and repairs it.
func TestFollowsNotices(t *testing.T) {
	needKernel(t)
	rng := rand.New(rand.NewPCG(1, 0))
	m := machines(t, 1)[0]
	m.v6 = true
	_, d, want := converged(t, m)
	far := map[bool]overlay.Route{}
	for _, o := range want.Objects() {
		if r, ok := o.(overlay.Route); ok && r.Dev == overlay.VXLANDev && r.Dst.IsSingleIP() {
			far[r.Dst.Addr().Is6()] = r
		}
	}
	target := overlay.NewTarget(d)
	// toDo lists the operations of a pass.
	toDo := func(of overlay.Target) (out []string) {
		have, err := of.Observe(t.Context(), want)
		if err != nil {
			t.Fatal(err)
		}
		ops, _ := of.Diff(want, have, time.Now())
		for _, op := range ops {
			out = append(out, op.String())
		}
		return slices.Sorted(slices.Values(out))
	}
	rounds := [][]string{{"ip link set vx alias nobody", "ip link set vx down name renamed0"}}
	for round := range 3 * len(followed) {
		var changes []string
		for i := range 1 + round/len(followed) {
			changes = append(changes, string(followed[(round+i*rng.IntN(len(followed)))%len(followed)]))
		}
		rounds = append(rounds, changes)
	}
	for _, changes := range rounds {
		var done []string
		for _, mu := range changes {
			to := far[strings.Contains(mu, "FAR6")]
			line := strings.NewReplacer("FAR6", to.Dst.String(), "FAR", to.Dst.String()).Replace(fill(rng, want, to.Netns, mu))
			if _, err := try(append([]string{"ip", "netns", "exec", to.Netns}, strings.Fields(line)...)...); err == nil {
				done = append(done, line)
			}
		}
		// The kernel finishes some changes later: the carrier of a pair, and the addresses of IPv6.
		for end := time.Now().Add(10 * time.Second); ; time.Sleep(20 * time.Millisecond) {
			fresh := New(Config{Instance: m.instance, HostNetns: m.ns})
			got, all := toDo(target), toDo(overlay.NewTarget(fresh))
			if fresh.Close(); slices.Equal(got, all) {
				break
			} else if time.Now().After(end) {
				t.Fatalf("after %q there is to do:\n%s\nwant:\n%s", done, strings.Join(got, "\n"), strings.Join(all, "\n"))
			}
		}
		told := heal(t, d, want)
		// A device that has lost both its name and its mark may be another program's. The user is told to remove it.
		remove := "ip -n " + far[false].Netns + " link del renamed0"
		if strings.Contains(told, remove) && strings.Contains(strings.Join(done, " "), "alias nobody") {
			if _, err := try(strings.Fields(remove)...); err != nil {
				t.Fatal(err)
			}
			told = heal(t, d, want)
		}
		if told != "" {
			t.Fatalf("after %q: %s", done, told)
		}
	}
}
