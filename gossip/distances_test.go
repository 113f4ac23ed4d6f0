package gossip

import (
	"context"
	"crypto"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// farCluster has nodes 1 and 2 in one site, 3 and 4 in another, and 5 alone. Sites are 80 to 140 ms apart in each
// direction, and 2 % of the packets between them are lost.
type farCluster struct {
	*cluster
	at     func(int) netip.AddrPort
	worst  atomic.Int32 // liveness that any node has had of another
	waking atomic.Bool  // packets within a site wait for their way
	sound  atomic.Bool  // no packet is lost
	agents atomic.Bool  // machines respond also without their agents
}

const farNodes = 5

func meshAddr(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{240, 85, 0, byte(i)}), 7946)
}

// inFarClusters runs a test with each kind of gossip, and in a cluster of which only a part is in the mesh.
func inFarClusters(t *testing.T, test func(*testing.T, *farCluster)) {
	for _, kind := range []string{"small", "large", "mixed"} {
		t.Run(kind, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := &farCluster{cluster: newCluster(t, Tuning{}), at: func(i int) netip.AddrPort {
					if kind == "mixed" && i == 1 {
						return nodeAddr(i)
					}
					return meshAddr(i)
				}}
				c.form(kind == "large")
				test(t, c)
			})
		})
	}
}

func (c *farCluster) form(large bool) {
	c.start(large)
	time.Sleep(30 * time.Second) // each pair is measured
	c.worst.Store(0)
}

func (c *farCluster) start(large bool) {
	site := func(a netip.AddrPort) byte { return (a.Addr().As4()[3] + 1) / 2 }
	var packets time.Duration
	c.net.SetWay(func(from, to netip.AddrPort) (time.Duration, float64) {
		if site(from) == site(to) && c.waking.Load() {
			return 30 * time.Millisecond, 0
		}
		if site(from) == site(to) {
			return time.Millisecond, 0
		}
		packets++
		delay := (80 + packets*37%61) * time.Millisecond
		if c.sound.Load() {
			return delay, 0
		}
		return delay, 0.02
	})
	c.present = func(ctx context.Context, _ netip.AddrPort) bool {
		return sleep.For(ctx, 280*time.Millisecond) && c.agents.Load()
	}
	var hosts []string
	for i := 1; i <= farNodes; i++ {
		hosts = append(hosts, nodeID(i))
		c.says[nodeID(i)] = NodeInfo{Name: fmt.Sprint("n", i), Number: i, Addr: c.at(i).Addr(), GossipPort: 7946, Keys: []crypto.PublicKey{c.signer(i).Public()}}
	}
	d := c.directory()
	if large {
		d.Scope = &Scope{Networks: []Network{{ID: endpoint(1, 1, spec.EndpointActive).Network, Hosts: hosts}}}
	}
	for i := 1; i <= farNodes; i++ {
		n := c.run(i, c.at(i), func(n *node) {
			for _, m := range n.Snapshot().Members {
				if int32(m.Liveness) > c.worst.Load() {
					c.worst.Store(int32(m.Liveness))
				}
			}
		})
		n.SetDirectory(d)
		n.put(1)
		n.Join(addrPorts(c.at(1)))
	}
	c.eventually(5*time.Second, "the cluster forms", c.agreed)
}

// await returns the time until a node holds another in a state.
func (c *farCluster) await(node, other int, want string) time.Duration {
	c.Helper()
	return c.eventually(10*time.Second, want, func() string {
		if got := liveness(c.node(node), other); got != want {
			return got
		}
		return ""
	})
}

func TestDistanceIsNoFailure(t *testing.T) {
	inFarClusters(t, func(t *testing.T, c *farCluster) {
		time.Sleep(3 * time.Minute)
		if worst := spec.Liveness(c.worst.Load()); worst != spec.PeerAlive {
			t.Errorf("a healthy node was %s", worst)
		}
		d := c.node(1).Distances()
		if trip := d.Farthest(); d.Far(nodeID(2)) || !d.Far(nodeID(3)) || trip < 160*time.Millisecond || trip > 280*time.Millisecond {
			t.Errorf("far: node 2 %v, node 3 %v; the farthest round trip is %s", d.Far(nodeID(2)), d.Far(nodeID(3)), trip)
		}
	})
}

func TestDeathInTheMesh(t *testing.T) {
	inFarClusters(t, func(t *testing.T, c *farCluster) {
		c.kill(2)
		near := c.await(1, 2, "suspect")
		far := near + c.await(3, 2, "suspect")
		dead := far + c.await(1, 2, "dead")
		t.Logf("suspect after %s nearby and %s far away, dead after %s", near, far, dead)
		// A hint that is lost costs the far node one more round.
		if near > 800*time.Millisecond || far > 3500*time.Millisecond || dead < 8*time.Second || dead > 11*time.Second {
			t.Error("want half a second, two and nine")
		}
	})
}

// TestNewPartnersAreMeasuredAtOnce: a partner whose first answer was late counts as far until further ones come.
// Its death would cost requests for seconds.
func TestNewPartnersAreMeasuredAtOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := &farCluster{cluster: newCluster(t, Tuning{}), at: meshAddr}
		c.waking.Store(true)
		time.AfterFunc(400*time.Millisecond, func() { c.waking.Store(false) })
		c.start(true)
		time.Sleep(time.Second)
		for node, other := range map[int]int{1: 2, 2: 1, 3: 4, 4: 3} {
			if c.node(node).Distances().Far(nodeID(other)) {
				t.Errorf("node %d takes node %d of its own site for far", node, other)
			}
		}
	})
}

func TestFarMachineWithoutAgent(t *testing.T) {
	inFarClusters(t, func(t *testing.T, c *farCluster) {
		c.agents.Store(true)
		c.kill(3)
		if took := c.await(1, 3, "dead"); took < 14*time.Second || took > 18*time.Second {
			t.Errorf("dead after %s, want 15 s, as on a LAN", took)
		}
	})
}

func TestWayUnderRepair(t *testing.T) {
	inFarClusters(t, func(t *testing.T, c *farCluster) {
		for range 5 {
			c.net.Partition(addrPorts(c.at(3), c.at(4)))
			time.Sleep(5 * time.Second)
			c.sound.Store(true) // each lost packet adds a round, so with chance no limit would hold
			c.net.Heal()
			if took := c.eventually(time.Second, "the nodes are back", c.agreed); took > 700*time.Millisecond {
				t.Errorf("the nodes are back after %s", took)
			}
			c.sound.Store(false)
			time.Sleep(10 * time.Second)
		}
		if worst := spec.Liveness(c.worst.Load()); worst != spec.PeerSuspect {
			t.Errorf("the worst state of a node was %s, want suspect", worst)
		}
	})
}

func TestDeadNodeOfTheMeshComesBack(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := &farCluster{cluster: newCluster(t, Tuning{}), at: meshAddr}
		c.form(false)
		c.net.Partition(addrPorts(c.at(5)))
		c.await(1, 5, "dead")
		c.node(5).put(2)
		time.Sleep(20 * time.Second)
		c.net.Heal()
		if took := c.eventually(time.Second, "the node is back", c.agreed); took > 1500*time.Millisecond {
			t.Errorf("the node is back with its new endpoints after %s", took)
		}
	})
}
