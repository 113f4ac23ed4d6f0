package gossip

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// idleCluster returns a cluster whose nodes have had no traffic for a while.
func idleCluster(t *testing.T, nodes int) *cluster {
	t.Helper()
	c := newCluster(t, Tuning{})
	c.startAll(nodes, nil)
	c.eventually(10*time.Second, "the cluster forms", c.agreed)
	for _, n := range c.all() {
		n.Distances().Watch(nil)
	}
	time.Sleep(20 * time.Second)
	return c
}

// allSay waits until all nodes hold one in a state, or in a worse one, and returns the time.
func allSay(c *cluster, other int, want ...string) time.Duration {
	c.Helper()
	return c.eventually(15*time.Second, want[0], func() string {
		for _, n := range c.all() {
			if got := liveness(n, other); !slices.Contains(want, got) {
				return got
			}
		}
		return ""
	})
}

func TestIdleNodesAreQuiet(t *testing.T) {
	for _, nodes := range []int{3, 20} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := idleCluster(t, nodes)
				before := c.net.Stats().Sent
				time.Sleep(time.Minute)
				if each := float64(c.net.Stats().Sent-before) / 60 / float64(nodes); each > 5 {
					t.Errorf("a node sends %.1f packets a second, want at most 5", each)
				}
				c.node(1).put(1, 2)
				if took := c.eventually(time.Second, "a change is known", c.agreed); took > 100*time.Millisecond {
					t.Errorf("a change took %s", took)
				}
				c.kill(2)
				suspect := allSay(c, 2, "suspect", "dead")
				if dead := suspect + allSay(c, 2, "dead"); suspect > 2200*time.Millisecond || dead > 5500*time.Millisecond {
					t.Errorf("suspect everywhere after %s, and dead after %s", suspect, dead)
				}
			})
		})
	}
}

func TestTrafficFindsADeathAtOnce(t *testing.T) {
	for after := time.Duration(0); after < time.Second; after += 130 * time.Millisecond {
		inVirtualTime(t, func(t *testing.T) {
			c := idleCluster(t, 8)
			time.Sleep(after)
			c.kill(5)
			c.node(1).Distances().Watch([]string{nodeID(5)})
			if took := c.eventually(2*time.Second, "suspect", func() string {
				return strings.TrimPrefix(liveness(c.node(1), 5), "suspect")
			}); took > 750*time.Millisecond {
				t.Errorf("suspect %s after the first packet", took)
			}
		})
	}
}

// TestTimersFollowDelays: a node that answers late is soon no longer suspect, and is watched as before when it has
// recovered.
func TestTimersFollowDelays(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, Tuning{})
		var slow, doubted, dead atomic.Bool
		c.net.SetWay(func(from, _ netip.AddrPort) (time.Duration, float64) {
			const stall = 1500 * time.Millisecond // the node runs once in this time
			if slow.Load() && from == nodeAddr(3) {
				phase := time.Duration(time.Now().UnixNano()) % stall
				return stall - phase + phase/1000, 0 // in order
			}
			return time.Millisecond, 0
		})
		c.startAll(3, func(n *node) {
			switch liveness(n, 3) {
			case "suspect":
				doubted.Store(true)
			case "dead":
				dead.Store(true)
			}
		})
		c.eventually(10*time.Second, "the cluster forms", c.agreed)
		dead.Store(false)
		slow.Store(true)
		time.Sleep(10 * time.Second)
		if !doubted.Swap(false) {
			t.Error("the first stalls turned no traffic away")
		}
		if time.Sleep(2 * time.Minute); doubted.Load() || dead.Load() {
			t.Errorf("the slow node was suspect again: %v; dead: %v", doubted.Load(), dead.Load())
		}
		slow.Store(false)
		time.Sleep(2 * time.Minute)
		c.kill(3)
		if took := allSay(c, 3, "suspect"); took > 800*time.Millisecond {
			t.Errorf("suspect after %s: the timers have not shrunk", took)
		}
	})
}

// TestLateRoundIsExcusedOnce: after a stall the answers may be waiting, so a late round counts no miss. The next round
// counts in any case, or a node that is always late would never suspect another.
func TestLateRoundIsExcusedOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, Tuning{})
		c.grow(2)
		n := c.node(1)
		c.kill(2)
		synctest.Wait()
		// The clock stands still from here on, so the node's own loop has no round between these.
		now := time.Now()
		round := func(late bool) (misses uint64) {
			before := n.stats.pingsLost.Load()
			now = now.Add(time.Second)
			n.detector.round(now, late)
			return n.stats.pingsLost.Load() - before
		}
		round(false)
		if misses := round(true); misses != 0 {
			t.Errorf("a late round has counted %d misses", misses)
		}
		if round(true) == 0 {
			t.Error("the second late round in a row has counted no miss")
		}
		for range 2 * n.tune.SuspectAfter {
			round(true)
		}
		if got := liveness(n, 2); got != "suspect" {
			t.Errorf("a silent node is %s after many late rounds, want suspect", got)
		}
	})
}

// TestSilentMachine: a Snapshot tells within a second that a machine has gone, and never says so of one that has only
// lost its agent.
func TestSilentMachine(t *testing.T) {
	for _, there := range []bool{false, true} {
		inVirtualTime(t, func(t *testing.T) {
			c := newCluster(t, Tuning{})
			c.present = func(ctx context.Context, _ netip.AddrPort) bool {
				if !there {
					<-ctx.Done()
				}
				return there
			}
			var silent atomic.Int64
			c.startAll(3, func(n *node) {
				if n.i == 1 && slices.ContainsFunc(n.Snapshot().Members, func(m Member) bool { return m.Silent }) {
					silent.CompareAndSwap(0, time.Now().UnixNano())
				}
			})
			c.eventually(10*time.Second, "the cluster forms", c.agreed)
			c.kill(3)
			killed := time.Now()
			time.Sleep(30 * time.Second)
			if at := silent.Load(); (at == 0) != there || time.Unix(0, at).Sub(killed) > time.Second {
				t.Errorf("the machine answers: %t; it is silent: %t, after %s", there, at != 0, time.Unix(0, at).Sub(killed))
			}
		})
	}
}
