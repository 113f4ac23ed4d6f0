package election

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const (
	second = time.Second
	// failover is the longest that an address on a link is dark after its holder has died.
	failover = 550 * time.Millisecond
)

func TestFailover(t *testing.T) {
	for _, nodes := range []int{2, 3, 5} {
		c, h := settled(t, Link, nodes)
		for range nodes - 1 {
			c.kill(h)
			c.run(5 * second)
			h = c.expectMoved(h, failover)
		}
		for _, m := range c.others(h) {
			c.start(m) // the last one's kernel still has the address
		}
		c.run(30 * second)
		if c.expect(h, 0); c.changes != nodes-1 {
			t.Errorf("the address moved %d times for %d deaths", c.changes, nodes-1)
		}
	}
}

func TestNewAddressHasOneHolder(t *testing.T) {
	c := newCluster(t, Link, 3)
	for _, m := range c.machines {
		m.next = c.now // the nodes learn of it at once
	}
	c.run(settle - Tick)
	c.loss = 1 // the first claim is still on its way
	if c.run(3 * Tick); len(c.having()) != 1 {
		t.Fatalf("%d machines have the address\n%s", len(c.having()), c)
	}
	c.loss = 0
	c.run(2 * second)
	c.holder()
}

func TestAllButOneDieAtOnce(t *testing.T) {
	c, h := settled(t, Link, 5)
	last := c.others(h)[0]
	for _, m := range c.others(last) {
		c.kill(m)
	}
	c.run(5 * second)
	c.expect(last, failover)
}

func TestAgentIsAway(t *testing.T) {
	for _, mode := range []Mode{Link, Command, Route} {
		c, h := settled(t, mode, 3)
		h.election = nil
		c.run(10 * second)
		c.expect(h, 0)
		c.start(h)
		c.run(20 * second)
		c.expect(h, 0)

		for _, m := range c.machines {
			m.election = nil
		}
		c.run(5 * second)
		for _, m := range append(c.others(h), h) {
			c.start(m)
			c.run(2 * second)
			c.expect(h, 0)
		}

		h.stalled = true
		c.run(Lease + 5*second)
		next := c.expectMoved(h, 2*second)
		h.stalled = false
		c.run(5 * second)
		if c.expect(next, 0); c.changes != 1 {
			t.Errorf("mode %d: the address moved %d times", mode, c.changes)
		}
	}
}

func TestAgentWithoutMemoryAdopts(t *testing.T) {
	c, h := settled(t, Link, 3)
	h.memory = Memory{}
	c.start(h)
	c.run(5 * second)
	c.expect(h, 0)
}

func TestPlannedMoves(t *testing.T) {
	for _, mode := range []Mode{Link, Command} {
		c, h := settled(t, mode, 4)
		to := c.others(h)[2]
		c.each(func(in *Input) { in.MoveTo, in.Moves = to.id, 1 })
		c.run(10 * second)
		c.expect(to, 0)
		for _, m := range c.machines {
			if got := m.election.Former(); !slices.Equal(got, []string{h.id}) || m.memory.Moves != 1 {
				t.Errorf("%s knows the former holders %v and %d moves", m.id, got, m.memory.Moves)
			}
		}
		to.in.Barred = true
		c.run(10 * second)
		next := c.expectMoved(to, 0)
		to.in.Barred = false
		c.run(formerTime + 10*second)
		if c.expect(next, 0); len(next.election.Former()) != 0 || c.changes != 2 {
			t.Errorf("former holders %v after %d moves", next.election.Former(), c.changes)
		}
		c.each(func(in *Input) { in.Barred = true })
		if c.run(3 * second); len(c.having()) != 0 {
			t.Errorf("a barred node keeps the address\n%s", c)
		}
	}
}

func TestMoveToADeadNodeIsGivenUp(t *testing.T) {
	c, h := settled(t, Link, 3)
	to := c.others(h)[0]
	c.kill(to)
	c.each(func(in *Input) { in.MoveTo, in.Moves = to.id, 1 })
	c.run(10 * second)
	c.start(to)
	c.run(10 * second)
	c.expect(h, 0)
}

func TestLinkFails(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		c, h := settled(t, Link, nodes)
		h.in.Unusable = true
		c.run(5 * second)
		next := c.expectMoved(h, failover)
		if got := next.election.Former(); len(got) != 0 {
			t.Errorf("%v serve connections without a link", got)
		}
		h.in.Unusable = false
		c.run(5 * second)

		next.linkSide = 1 // the link fails behind the switch
		c.run(20 * second)
		h = c.expectMoved(next, 850*time.Millisecond)
		next.linkSide = 0
		c.run(5 * second)
		next.linkSide = 1 // now it is a standby
		c.run(20 * second)
		if c.expect(h, 0); c.changes != 2 {
			t.Errorf("the address moved %d times", c.changes)
		}
	}
}

func TestCutOff(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		for _, lasts := range []time.Duration{second, 20 * second} {
			c, h := settled(t, Link, nodes)
			h.linkSide, h.netSide = 1, 1
			c.run(lasts)
			h.linkSide = 0 // gossip stays cut for a while
			c.run(second)
			next := c.expectMoved(h, failover)
			h.netSide = 0
			c.run(5 * second)

			h.linkSide, h.netSide = 1, 1 // now it is a standby
			c.run(lasts)
			h.linkSide, h.netSide = 0, 0
			c.run(5 * second)
			c.expect(next, 0)
		}
	}
}

func TestCutOffWithoutAReplica(t *testing.T) {
	c, h := settled(t, Link, 3)
	c.each(func(in *Input) { in.Services = 1 })
	cut := c.others(h)[0]
	cut.linkSide, cut.netSide = 1, 1
	if c.run(4 * second); c.has(cut) {
		t.Fatal("it took the address before gossip had told of the replicas")
	}
	cut.in.Unreached, h.linkSide, h.netSide, h.in.Unreached = 1, 2, 2, 1
	if c.run(10 * second); c.has(cut) || c.has(h) {
		t.Fatalf("a node without replicas and peers has the address\n%s", c)
	}
}

func TestGossipIsCut(t *testing.T) {
	c, h := settled(t, Link, 3)
	for i, m := range c.machines {
		m.netSide = i
	}
	c.run(20 * second)
	c.expect(h, 0)
	c.kill(h)
	c.run(5 * second)
	next := c.expectMoved(h, failover)
	c.start(h)
	for _, m := range c.machines {
		m.netSide = 0
	}
	c.run(5 * second)
	c.expect(next, 0)

	next.netSide = 1 // only the holder is cut off from the cluster
	c.run(10 * second)
	c.expectMoved(next, 0)
}

func TestLinkCarriesOnlyARP(t *testing.T) {
	c, h := settled(t, Link, 3)
	c.filtered = true
	c.run(20 * second)
	c.expect(h, 0)
	h.linkSide, h.netSide = 1, 1
	c.run(10 * second)
	h.linkSide = 0
	if c.run(10 * second); len(c.having()) != 1 || c.having()[0].id != c.target {
		t.Fatalf("the client sends to %s\n%s", c.target, c)
	}
}

func TestForeignMachine(t *testing.T) {
	c := newCluster(t, Link, 3)
	c.foreign = true
	c.run(20 * second)
	for _, m := range c.machines {
		if mac, _ := m.election.Foreign(); mac != "stranger" || c.target != "" {
			t.Fatalf("%s reports %q, and the client sends to %q", m.id, mac, c.target)
		}
	}
	c.foreign = false
	c.run(10 * second)
	h := c.holder()
	c.foreign, c.dark = true, 0
	c.run(10 * second)
	c.expect(h, 0)
	if mac, _ := h.election.Foreign(); mac != "stranger" {
		t.Errorf("the holder reports %q", mac)
	}
}

func TestLocalPorts(t *testing.T) {
	c, h := settled(t, Link, 4)
	c.each(func(in *Input) { in.Refuses = 1 })
	a, b := c.others(h)[0], c.others(h)[2]
	a.in.Serves, a.in.Refuses = 1, 0
	c.run(3 * second)
	c.expect(a, 0)
	b.in.Serves, b.in.Refuses = 1, 0
	c.each(func(in *Input) { in.MoveTo, in.Moves = h.id, 1 })
	c.run(10 * second)
	c.expect(a, 0)

	a.in.Serves, a.in.Refuses = 0, 1 // its replica drains
	if c.run(2 * Tick); c.target != b.id {
		t.Fatalf("the address stays at a node that refuses\n%s", c)
	}
	c.run(5 * second)
	a.in.Serves, a.in.Refuses = 1, 0
	c.run(second)
	c.kill(b)
	c.run(5 * second)
	c.expect(a, failover)
}

func TestPrefersAReplica(t *testing.T) {
	c, h := settled(t, Link, 3)
	c.each(func(in *Input) { in.Replicas = 1 })
	for _, m := range slices.Concat(c.machines, c.machines) { // two rolling updates
		m.in.Replicas = 0
		c.run(8 * second)
		m.in.Replicas = 1
		c.run(second)
	}
	c.expect(h, 0)
	h.in.Replicas = 0
	c.run(12 * second)
	c.expectMoved(h, 0)
	c.each(func(in *Input) { in.MoveTo, in.Moves = h.id, 1 })
	c.run(30 * second)
	c.expect(h, 0)
}

func TestBrokenDataPath(t *testing.T) {
	c, h := settled(t, Link, 3)
	h.in.Broken = true
	c.run(second)
	c.each(func(in *Input) { in.Broken = true })
	c.run(10 * second)
	c.expect(h, 0) // no node is better
	c.others(h)[1].in.Broken = false
	c.run(5 * second)
	c.expect(c.others(h)[1], 0)
}

func TestCommandFails(t *testing.T) {
	c, h := settled(t, Command, 3)
	bad, good := c.others(h)[0], c.others(h)[1]
	bad.fails = true
	c.each(func(in *Input) { in.MoveTo, in.Moves = bad.id, 1 })
	c.run(20 * second)
	c.expect(h, 0)

	c.run(failedTime)
	bad.in.Replicas = 1 // it is the first choice
	c.run(second)
	c.kill(h)
	c.run(10 * second)
	c.expect(good, 3500*time.Millisecond)

	c.kill(good)
	c.run(20 * second)
	bad.fails, c.dark = false, 0
	c.run(retryTime + 2*second)
	c.expect(bad, retryTime+2*second)
}

func TestCommandRunsAgainAfterAPartition(t *testing.T) {
	c, h := settled(t, Command, 3)
	cut := c.others(h)[0]
	cut.netSide = 1
	if c.run(2500 * time.Millisecond); c.target != cut.id {
		t.Fatalf("the node that was cut off didn't take the address\n%s", c)
	}
	if c.run(10 * second); c.target != h.id {
		t.Fatalf("the clients stay with the node that is cut off\n%s", c)
	}
	cut.netSide, c.dark = 0, 0
	c.run(10 * second)
	c.expect(h, 0)
}

func TestRoute(t *testing.T) {
	c, h := settled(t, Route, 3)
	expect := func(want ...*machine) {
		t.Helper()
		if c.run(5 * second); !slices.Equal(c.having(), want) {
			t.Fatalf("want the address on %d nodes\n%s", len(want), c)
		}
		c.holder()
	}
	expect(c.machines...)
	h.in.Broken = true
	expect(c.others(h)...)
	c.each(func(in *Input) { in.Broken = true })
	expect(c.machines...)
	h.in.Barred = true
	expect(c.others(h)...)
	h.in.Barred, h.in.Starting = false, true
	expect(c.others(h)...)
	h.in.Starting = false
	expect(c.machines...)
	h.in.Starting = true
	c.start(h)
	expect(c.machines...)
}

func TestLargeCluster(t *testing.T) {
	const nodes = 150
	c, h := settled(t, Link, nodes)
	c.messages = 0
	if c.run(5 * second); c.messages > 5*nodes*(speakers+3) {
		t.Errorf("%d messages in five seconds", c.messages)
	}
	c.kill(h)
	c.run(3 * second)
	c.expectMoved(h, failover)
	to := c.machines[slices.IndexFunc(c.machines, func(m *machine) bool { return !m.off && !m.election.speaks })]
	c.each(func(in *Input) { in.MoveTo, in.Moves = to.id, 1 })
	c.run(3 * second)
	c.expect(to, 0)
}

func TestLossAndDelaysMoveNothing(t *testing.T) {
	for _, mode := range []Mode{Link, Command} {
		c, h := settled(t, mode, 3)
		c.loss = 0.05
		for range 500 {
			for _, m := range c.machines {
				m.stalled = c.random.IntN(3) == 0
			}
			c.run(time.Duration(c.random.Int64N(int64(second))))
		}
		if c.changes != 0 || !c.has(h) {
			t.Errorf("mode %d: the address moved %d times", mode, c.changes)
		}
	}
}

// TestRandomFaults expects one holder, which stays, after any series of faults has ended.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newCluster(t, Mode(seed%3), 2+int(seed%4))
			c.random, c.loss = rand.New(rand.NewPCG(seed, 0)), 0.02
			for range 30 {
				c.disturb(c.machines[c.random.IntN(len(c.machines))])
				c.run(time.Duration(c.random.Int64N(int64(2 * second))))
			}
			for _, m := range c.machines {
				m.linkSide, m.netSide, m.stalled, m.fails = 0, 0, false, false
				if m.in.Barred, m.in.Unusable, m.in.Broken = false, false, false; m.election == nil {
					c.start(m)
				}
			}
			c.run(failedTime + 20*second)
			h := c.holder()
			c.dark = 0
			c.run(20 * second)
			c.expect(h, 0)
		})
	}
}

func (c *cluster) disturb(m *machine) {
	switch c.random.IntN(11) {
	case 0:
		c.kill(m)
	case 1:
		m.election = nil
	case 2:
		c.start(m)
	case 3:
		m.linkSide ^= 1
	case 4:
		m.netSide ^= 1
	case 5:
		m.stalled = !m.stalled
	case 6:
		m.in.Barred = !m.in.Barred
	case 7:
		m.in.Unusable = !m.in.Unusable
	case 8:
		m.in.Broken = !m.in.Broken
	case 9:
		m.fails = !m.fails
	default:
		c.each(func(in *Input) { in.MoveTo, in.Moves = m.id, in.Moves+1 })
	}
}

func TestSwitchAnswersFromItsCache(t *testing.T) {
	c, holder := settled(t, Link, 3)
	c.cached, holder.election = true, nil // only the agent dies
	if c.run(10 * time.Second); c.changes != 0 {
		t.Fatal("a machine that answers has lost the address")
	}
	c.start(holder)
	c.run(5 * time.Second)
	c.kill(holder)
	if c.run(10 * time.Second); c.changes != 1 || c.dark > 3500*time.Millisecond {
		t.Errorf("%d changes, dark for %s", c.changes, c.dark)
	}
}

func TestPatience(t *testing.T) {
	const patience = 3 * time.Second
	c, holder := settled(t, Link, 3)
	for _, m := range c.machines {
		m.in.Patience = patience
	}
	holder.off, holder.stalled = true, true
	c.run(patience - 500*time.Millisecond)
	holder.off, holder.stalled = false, false
	if c.run(5 * time.Second); c.changes != 0 {
		t.Fatal("a holder that paused has lost the address")
	}
	c.dark = 0
	c.kill(holder)
	if c.run(10 * time.Second); c.changes != 1 || c.dark > patience+500*time.Millisecond {
		t.Errorf("%d changes, dark for %s", c.changes, c.dark)
	}
}
