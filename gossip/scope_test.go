package gossip

import (
	"context"
	"crypto"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/internal/testkit/slowtest"
	"github.com/shoalnet/shoal/spec"
)

// scopedCluster is a cluster whose managers give each node a Scope. It runs in virtual time.
type scopedCluster struct {
	*cluster
	hosts map[string][]int // by network; all nodes have the network "public"
	small bool             // the managers give no Scope
}

func inScopedCluster(t *testing.T, nodes int, hosts map[string][]int, test func(*testing.T, *scopedCluster)) {
	t.Helper()
	bubbletest.Run(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(10 * time.Second) }) // for memberlist's last goroutines
		c := &scopedCluster{cluster: newCluster(t, Tuning{TombstoneMax: 4}), hosts: hosts}
		c.net.SetDelay(2 * time.Millisecond)
		for i := 1; i <= nodes; i++ {
			c.says[nodeID(i)] = NodeInfo{Name: fmt.Sprint("n", i), Number: i, Addr: nodeAddr(i).Addr(), GossipPort: int(nodeAddr(i).Port()), Keys: []crypto.PublicKey{c.signer(i).Public()}}
		}
		for i := 1; i <= nodes; i++ {
			c.boot(i)
			c.fill(i, 1)
		}
		c.within(2*time.Second, "the cluster forms")
		test(t, c)
	})
}

func (c *scopedCluster) boot(i int) { c.run(i, nodeAddr(i), nil).SetDirectory(c.directoryOf(i)) }

func (c *scopedCluster) has(i int, network string) bool {
	return network == "public" || slices.Contains(c.hosts[network], i)
}

func (c *scopedCluster) directoryOf(i int) Directory {
	d := c.directory()
	if c.small {
		return d
	}
	d.Scope = &Scope{}
	for network, hosts := range c.hosts {
		n := Network{ID: network, Everywhere: network == "public"}
		for _, h := range slices.Sorted(slices.Values(hosts)) {
			n.Hosts = append(n.Hosts, nodeID(h))
		}
		if c.has(i, network) {
			d.Scope.Networks = append(d.Scope.Networks, n)
		}
	}
	return d
}

// tellAll tells one node after the other.
func (c *scopedCluster) tellAll(pause time.Duration) {
	for _, n := range c.all() {
		n.SetDirectory(c.directoryOf(n.i))
		time.Sleep(pause)
	}
}

// endpointsOf are some tasks on each network that a node hosts.
func (c *scopedCluster) endpointsOf(i, tasks int) (out []spec.Endpoint) {
	for network, hosts := range c.hosts {
		for k := 0; k < tasks && slices.Contains(hosts, i); k++ {
			e := endpoint(i, k, spec.EndpointActive)
			e.Network = network
			out = append(out, e)
		}
	}
	return out
}

func (c *scopedCluster) fill(i, tasks int) { c.node(i).putAll(c.endpointsOf(i, tasks)) }

// wrong tells which node lacks a living node's endpoint on its networks, or with exact, has another.
func (c *scopedCluster) wrong(exact bool) string {
	for _, n := range c.all() {
		s := n.Snapshot()
		have := slices.DeleteFunc(slices.Clone(s.Endpoints), func(e spec.Endpoint) bool { return !exact && !c.has(n.i, e.Network) })
		var want []spec.Endpoint
		for _, o := range c.all() {
			for _, e := range o.want {
				if c.small && exact || c.has(n.i, e.Network) {
					want = append(want, e)
				}
			}
		}
		slices.SortFunc(want, func(a, b spec.Endpoint) int { return strings.Compare(a.Key(), b.Key()) })
		if !s.Synced || !slices.EqualFunc(have, want, spec.Endpoint.Equal) || len(members(s, spec.PeerSuspect)) > 0 {
			return fmt.Sprintf("%s has %d endpoints, not the %d right ones; synced %t, suspect %v", nodeID(n.i), len(have), len(want), s.Synced, members(s, spec.PeerSuspect))
		}
	}
	return ""
}

func (c *scopedCluster) within(d time.Duration, what string) {
	c.Helper()
	c.eventually(d/busy, what, func() string { return c.wrong(true) })
}

func (c *scopedCluster) barrier(i int, networks ...string) []string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	missing, _ := c.node(i).BarrierOn(ctx, networks)
	return missing
}

func TestChangeReachesItsNetworkOnly(t *testing.T) {
	inScopedCluster(t, 5, map[string][]int{"a": {1, 2}, "b": {1, 3}, "public": {4}}, func(t *testing.T, c *scopedCluster) {
		time.Sleep(time.Second)
		before := map[int]uint64{}
		for _, n := range c.all() {
			before[n.i] = n.Snapshot().Rev
		}
		more := endpoint(1, 9, spec.EndpointActive)
		more.Network = "a"
		c.node(2).setHold(true)
		c.node(1).putAll(append(c.endpointsOf(1, 1), more))
		c.within(20*time.Millisecond, "a new endpoint")
		if a, b := c.barrier(1, "a"), c.barrier(1, "b"); !slices.Equal(a, []string{nodeID(2)}) || b != nil {
			t.Errorf("barriers miss %v on a and %v on b, want only the node on a that hasn't applied the change", a, b)
		}
		c.node(2).setHold(false)
		if missing := c.barrier(1); missing != nil {
			t.Errorf("the barrier misses %v", missing)
		}
		for _, i := range []int{3, 4, 5} {
			if c.node(i).Snapshot().Rev != before[i] {
				t.Errorf("node %d heard of a change on a network that it doesn't have", i)
			}
		}
	})
}

func TestHeardWaitsForANewNetwork(t *testing.T) {
	inScopedCluster(t, 3, map[string][]int{"a": {1, 2}, "b": {1, 3}}, func(t *testing.T, c *scopedCluster) {
		c.hosts["a"] = []int{1, 2, 3}
		heard := func() []string {
			ctx, cancel := timeout(t, 200*time.Millisecond)
			defer cancel()
			return c.node(3).Heard(ctx, []string{"a"})
		}
		c.node(3).SetDirectory(c.directoryOf(3))
		if missing := heard(); len(missing) != 2 {
			t.Errorf("before the others know, it misses %v, want both", missing)
		}
		c.tellAll(0)
		if missing, wrong := heard(), c.wrong(true); missing != nil || wrong != "" {
			t.Errorf("it misses %v: %s", missing, wrong)
		}
	})
}

// TestLargeShareNeedsNoRound: new partners exchange their shares at once, whichever hears of the
// other first.
func TestLargeShareNeedsNoRound(t *testing.T) {
	for _, old := range []int{1, 2} {
		inScopedCluster(t, 2, map[string][]int{"a": {old}}, func(t *testing.T, c *scopedCluster) {
			c.fill(old, 50)
			time.Sleep(time.Second)
			c.hosts["a"] = []int{1, 2}
			c.tellAll(50 * time.Millisecond)
			if wrong := c.wrong(true); wrong != "" {
				t.Errorf("with the tasks on node %d: %s", old, wrong)
			}
		})
	}
}

// TestDownPartnerIsNotAwaited: what the managers say speeds a verdict up, but doesn't replace it.
func TestDownPartnerIsNotAwaited(t *testing.T) {
	inScopedCluster(t, 3, map[string][]int{"a": {1, 2, 3}}, func(t *testing.T, c *scopedCluster) {
		c.kill(3)
		d := c.directoryOf(1)
		d.Scope.Down = map[string]bool{nodeID(2): true, nodeID(3): true}
		c.node(1).SetDirectory(d)
		c.fill(1, 2)
		began := time.Now()
		if missing := c.barrier(1); len(missing) > 0 || time.Since(began) > 600*time.Millisecond {
			t.Errorf("the barrier took %v, and misses %v", time.Since(began), missing)
		}
		c.within(5*time.Second, "only the silent node is dead")
	})
}

func TestPartnersFindTheDead(t *testing.T) {
	var hosts []int
	for i := 1; i <= 24; i++ {
		hosts = append(hosts, i)
	}
	inScopedCluster(t, 30, map[string][]int{"public": hosts}, func(t *testing.T, c *scopedCluster) {
		time.Sleep(2 * time.Second)
		pings := c.node(1).Stats().Pings
		time.Sleep(10 * time.Second)
		if n := c.node(1).Stats().Pings - pings; n > 50 {
			t.Errorf("%d pings in 10 s, want some 45 with any number of partners", n)
		}
		c.kill(7)
		time.Sleep(1300 * time.Millisecond)
		for _, n := range c.all() {
			if got := members(n.Snapshot(), spec.PeerSuspect); !slices.Equal(got, []string{nodeID(7)}) {
				t.Errorf("node %d suspects %v", n.i, got)
			}
		}
		c.within(3*time.Second, "one is dead")
		for i := 10; i < 22; i++ {
			c.kill(i)
		}
		c.within(6*time.Second, "half of the ring is dead")
		c.boot(7)
		time.Sleep(7 * time.Second)
		if slices.Contains(members(c.node(1).Snapshot(), spec.PeerAlive), nodeID(7)) {
			t.Error("a node is back with the endpoints of its former life")
		}
		c.fill(7, 2)
		c.within(time.Second, "one is back")
	})
}

func TestSlowPartnersStayAlive(t *testing.T) {
	inScopedCluster(t, 6, map[string][]int{"a": {1, 2, 3, 4, 5, 6}}, func(t *testing.T, c *scopedCluster) {
		c.net.SetDelay(time.Second)
		// The delays are random, and so is the time that the nodes need to adapt: mostly 3 s, and rarely over 20 s.
		for began, calm := time.Now(), time.Now(); time.Since(calm) < 20*time.Second; time.Sleep(200 * time.Millisecond) {
			wrong := c.wrong(true)
			if wrong == "" {
				continue
			}
			calm = time.Now()
			lacks := func(n *node) bool { return len(n.Snapshot().Endpoints) != 6 }
			if slices.ContainsFunc(c.all(), lacks) || time.Since(began) > time.Minute {
				t.Fatalf("after %v with answers that take up to 2 s: %s", time.Since(began), wrong)
			}
		}
		c.net.SetDelay(time.Millisecond)
		time.Sleep(20 * time.Second)
		c.kill(3)
		c.within(5*time.Second, "a death after the network has recovered")
		c.net.SetDelay(time.Second)
		time.Sleep(20 * time.Second)
		for _, n := range c.all()[1:] {
			c.kill(n.i)
		}
		c.within(25*time.Second, "all others died while the network was slow")
	})
}

func TestSharesOutliveAgents(t *testing.T) {
	inScopedCluster(t, 2, map[string][]int{"a": {1, 2}}, func(t *testing.T, c *scopedCluster) {
		c.kill(1)
		c.kill(2)
		c.present = func(context.Context, netip.AddrPort) bool { return true }
		c.boot(1)
		c.fill(1, 1)
		time.Sleep(2500 * time.Millisecond)
		c.node(1).Recall()
		time.Sleep(8 * time.Second)
		if s := c.node(1).Snapshot(); len(s.Endpoints) != 2 || len(members(s, spec.PeerSuspect)) != 1 {
			t.Errorf("without the other agent: %+v, want its node suspect, with its endpoint", s)
		}
		c.boot(2)
		c.fill(2, 3)
		c.within(time.Second, "the other agent is back")
	})
}

func TestShareIsForOneNode(t *testing.T) {
	inScopedCluster(t, 3, map[string][]int{"a": {1, 2}, "b": {1, 3}}, func(t *testing.T, c *scopedCluster) {
		g := c.node(1)
		g.mu.Lock()
		g.shareAnew(g.partners[nodeID(3)])
		d := g.shareOf(nodeID(3), g.partners[nodeID(3)])
		g.mu.Unlock()
		d.sig, _ = sign(g.signer(), g.recordText(d))
		for _, d.cover = range [][]byte{d.cover, cover{to: nodeID(2), networks: []string{"a"}}.encode(), nil} {
			c.node(2).receive((&message{header: g.header(msgShare), deltas: []*delta{d}}).encode())
			if wrong := c.wrong(true); wrong != "" {
				t.Errorf("after the share of another node: %s", wrong)
			}
		}
	})
}

func TestClusterGrowsAndShrinks(t *testing.T) {
	inScopedCluster(t, 6, map[string][]int{"a": {1, 2, 6}, "b": {1, 3, 4}, "public": {5}}, func(t *testing.T, c *scopedCluster) {
		for round := range 4 {
			c.small = !c.small
			c.tellAll(20 * time.Millisecond)
			for range 500 {
				if wrong := c.wrong(false); wrong != "" {
					t.Fatalf("round %d: %s", round, wrong)
				}
				time.Sleep(10 * time.Millisecond)
			}
			c.fill(1, round+2)
			c.within(5*time.Second, "a change afterwards")
		}
	})
}

func TestWholeRecordReplacesAShareOfALostDisk(t *testing.T) {
	inScopedCluster(t, 2, map[string][]int{"a": {1, 2}}, func(_ *testing.T, c *scopedCluster) {
		c.fill(1, 9)
		c.within(time.Second, "more endpoints")
		c.kill(1)
		c.wipe(1)
		c.small = true
		c.tellAll(0)
		c.boot(1)
		c.fill(1, 2)
		c.within(10*time.Second, "the node is back")
	})
}

// TestScopedViewsBecomeRight runs random changes and faults. SHOAL_GOSSIP_SEEDS asks for more runs.
func TestScopedViewsBecomeRight(t *testing.T) {
	slowtest.Skip(t)
	seeds, _ := strconv.Atoi(os.Getenv("SHOAL_GOSSIP_SEEDS"))
	for seed := range max(seeds, 4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inScopedCluster(t, 5, map[string][]int{"a": {1, 2}, "b": {1, 3, 4}, "public": {5}}, func(t *testing.T, c *scopedCluster) {
				r := rand.New(rand.NewPCG(uint64(seed), 0))
				for range 3 {
					c.net.SetLoss(0.2)
					for range 12 {
						c.disturb(r)
					}
					c.net.Heal()
					c.net.SetLoss(0)
					c.within(30*time.Second, "after the faults")
					for _, n := range c.all() {
						if missing := c.barrier(n.i); missing != nil {
							t.Fatalf("the barrier of node %d misses %v\n%s", n.i, missing, c.dump())
						}
					}
				}
			})
		})
	}
}

func (c *scopedCluster) disturb(r *rand.Rand) {
	i, step := 1+r.IntN(5), r.IntN(12)
	c.Logf("step %d on node %d; small %t, hosts %v", step, i, c.small, c.hosts)
	switch step {
	case 0, 1:
		if c.kill(i); step == 1 {
			c.wipe(i)
		}
		time.Sleep(time.Duration(r.IntN(2)) * 5 * time.Second)
		c.boot(i)
	case 2:
		c.net.Cut(nodeAddr(i), nodeAddr(1+r.IntN(5)))
	case 3:
		c.net.Heal()
	case 4, 5, 6:
		network := []string{"a", "b", "public"}[step-4]
		if at := slices.Index(c.hosts[network], i); at >= 0 {
			c.hosts[network] = slices.Delete(c.hosts[network], at, at+1)
		} else {
			c.hosts[network] = append(c.hosts[network], i)
		}
		c.tellAll(time.Duration(r.IntN(200)) * time.Millisecond)
	case 7:
		c.small = r.IntN(4) == 0
		c.tellAll(time.Duration(r.IntN(200)) * time.Millisecond)
	}
	c.fill(i, r.IntN(20)) // more than 10 don't fit a packet
	time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
}
