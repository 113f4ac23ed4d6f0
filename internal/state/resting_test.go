package state

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// passThrough runs a task on a node and removes it. It returns the address that the task had.
func (c *cluster) passThrough(node string) netip.Addr {
	c.Helper()
	r := c.run("brief", node, spec.NetworkAttachment{Network: "app"})
	if r.Err != nil {
		c.Fatalf("%v", r.Err)
	}
	c.must(Command{StopTask: &StopTask{Ref: "brief", Remove: true}})
	c.settle()
	return r.Task.Attachments[0].Addrs[0]
}

func TestAddressesRestWhileANodeMayRememberThem(t *testing.T) {
	c := newCluster(t)
	away := c.join("away")
	c.join("busy")
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.network("app", "10.7.0.0/25")
	c.run("client", "away", spec.NetworkAttachment{Network: "app"})
	known := c.run("db", "busy", spec.NetworkAttachment{Network: "app"}).Task.Attachments[0].Addrs[0]
	c.settle()
	c.down(away)
	c.must(Command{StopTask: &StopTask{Ref: "db", Remove: true}})
	c.settle()
	for i := range 200 {
		if c.passThrough("busy") == known {
			t.Fatalf("task %d got %s, which the absent node knows as db", i, known)
		}
	}
	c.checkReplay(len(c.log) / 2)
	c.back(away)
	c.settle()
	for i := 0; c.passThrough("busy") != known; i++ {
		if i > 200 {
			t.Fatalf("%s still rests after the node is back", known)
		}
	}
}

func TestAFullSubnetGivesRestingAddresses(t *testing.T) {
	c := newCluster(t)
	c.join("n")
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.network("app", "10.7.0.0/29")
	var got []netip.Addr
	for range 10 {
		got = append(got, c.passThrough("n"))
	}
	if first, second := fmt.Sprint(got[:5]), fmt.Sprint(got[5:]); first != second || got[0] == got[1] {
		t.Errorf("addresses were given in the order %s, then %s; want the one that has rested longest", first, second)
	}
}

// TestAddressesRestUntilTheLastAbsentNodeIsBack: each of two absent nodes may know other addresses, and the return of
// one doesn't free those of the other.
func TestAddressesRestUntilTheLastAbsentNodeIsBack(t *testing.T) {
	for _, order := range [][2]int{{0, 1}, {1, 0}} {
		c := newCluster(t)
		c.join("busy")
		absent := []*simNode{c.join("first"), c.join("second")}
		c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
		c.network("app", "10.7.0.0/25")
		app := spec.NetworkAttachment{Network: "app"}
		c.run("client1", "first", app)
		c.run("client2", "second", app)
		// The second db starts after the first node has left, so only the second node knows it.
		known := map[netip.Addr]bool{}
		for _, n := range absent {
			known[c.run("db", "busy", app).Task.Attachments[0].Addrs[0]] = true
			c.settle()
			c.down(n)
			c.must(Command{StopTask: &StopTask{Ref: "db", Remove: true}})
			c.settle()
		}
		// given returns how many of the known addresses the next tasks get, in more than one round of the subnet.
		given := func() (count int) {
			for range 130 {
				if known[c.passThrough("busy")] {
					count++
				}
			}
			return count
		}
		for i, next := range order {
			if n := given(); n > 0 {
				t.Fatalf("with %d of the nodes back in the order %v, %d known addresses were given out", i, order, n)
			}
			c.back(absent[next])
			c.settle()
		}
		if n := given(); n < len(known) {
			t.Errorf("%d of %d known addresses were given out after both nodes are back", n, len(known))
		}
	}
}
