package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// crowdedCluster has three nodes, and all its services of one replica on the first.
func crowdedCluster(t *testing.T, services int, fn func(*spec.ServiceSpec)) (c *cluster, ids []string) {
	c = newCluster(t)
	ns := c.joinAll(3)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.containersOn()
	for _, n := range ns[1:] {
		c.avail(n, spec.AvailabilityPause)
	}
	for i := range services {
		sp := svcSpec(fmt.Sprint("s", i), 1)
		fn(&sp)
		ids = append(ids, c.service(sp).ID)
	}
	c.settle()
	for _, n := range ns[1:] {
		c.avail(n, spec.AvailabilityActive)
	}
	return c, ids
}

func TestSingleReplicasSpread(t *testing.T) {
	// The scheduler may have come any distance between two commands.
	for rounds := range 6 {
		for _, order := range []string{spec.StartFirst, spec.StopFirst} {
			c, ids := crowdedCluster(t, 6, func(sp *spec.ServiceSpec) { sp.Update = &spec.UpdateConfig{Parallelism: 1, Order: order} })
			moved := 0
			for _, id := range ids {
				if c.s.Unmoved(id) == "" {
					moved++
				}
				c.must(Command{UpdateService: &UpdateService{Ref: id, Rebalance: true, ByLoad: true}})
				for range rounds {
					c.round()
				}
			}
			c.settle()
			on := map[string]int{}
			for _, id := range ids {
				for node, n := range c.spread(id) {
					on[node] += n
				}
				if why := c.s.Unmoved(id); !strings.Contains(why, "wouldn't spread") {
					t.Errorf("%s, %d rounds: afterwards %q", order, rounds, why)
				}
			}
			if got := fmt.Sprint(on); got != "map[n1:2 n2:2 n3:2]" || moved != 4 {
				t.Errorf("%s, %d rounds: %d moves give %s", order, rounds, moved, got)
			}
		}
	}
}

func TestSingleReplicasThatStay(t *testing.T) {
	for want, fn := range map[string]func(*spec.ServiceSpec){
		"stays with its data on n1": database,
		"no node but n1":            func(sp *spec.ServiceSpec) { sp.Constraints = []string{"node.name==n1"} },
	} {
		c, ids := crowdedCluster(t, 3, fn)
		c.must(Command{UpdateService: &UpdateService{Ref: ids[0], Rebalance: true, ByLoad: true}})
		if why := c.s.Unmoved(ids[0]); !strings.Contains(why, want) || c.s.Stale(ids[0]) > 0 {
			t.Errorf("got %q, want %q\n%s", why, want, c.dump())
		}
	}
}

func TestAutoRebalanceLeavesSingleReplicas(t *testing.T) {
	c, ids := crowdedCluster(t, 4, func(sp *spec.ServiceSpec) { sp.AutoRebalance = true })
	c.must(Command{UpdateService: &UpdateService{Ref: ids[0], Rebalance: true}})
	if got, _ := c.s.Uneven(); len(got) > 0 || c.s.Stale(ids[0]) > 0 {
		t.Errorf("%v would move\n%s", got, c.dump())
	}
}
