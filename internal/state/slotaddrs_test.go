package state

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// checkSlotAddrs checks that no two tasks have one address, and that the current tasks have those of their slots.
func checkSlotAddrs(t tb, s *State) {
	t.Helper()
	has := map[string]string{}
	for _, x := range s.tasks {
		for _, a := range x.Attachments {
			if !x.holds() {
				break
			}
			for _, ip := range a.Addrs {
				if other, taken := has[a.Network+ip.String()]; taken {
					t.Fatalf("tasks %s and %s have the address %s", other, x.Name, ip)
				}
				has[a.Network+ip.String()] = x.Name
			}
			v := s.services[x.Service]
			if v != nil && v.Stable && x.Live() && x.rev == v.rev && a.Leaving == 0 && v.On(a.Network) && s.stays(v, x) {
				if kept := v.keptFor(x.Slot, a.Network); len(kept) == 0 || !subset(kept, a.Addrs) {
					t.Fatalf("task %s has %v, and its slot keeps %v", x.Name, a.Addrs, kept)
				}
			}
		}
	}
	for _, v := range s.services {
		if len(v.SlotAddrs) > 0 && (!v.Stable || v.removed) {
			t.Fatalf("service %s keeps %v without stable addresses", v.Spec.Name, v.SlotAddrs)
		}
	}
}

func stable(sp *spec.ServiceSpec)   { sp.StableAddresses = spec.StableOn }
func unstable(sp *spec.ServiceSpec) { sp.StableAddresses = spec.StableOff }

func choose(addrs ...string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) {
		sp.Networks[0].ReplicaAddrs = nil
		for _, a := range addrs {
			sp.Networks[0].ReplicaAddrs = append(sp.Networks[0].ReplicaAddrs, netip.MustParseAddr(a))
		}
	}
}

// stableCluster returns a cluster with the network app, which has both IP versions, and the service db on it.
func stableCluster(t *testing.T, replicas int, edits ...func(*spec.ServiceSpec)) (c *cluster, id string) {
	c = newCluster(t)
	c.joinAll(3)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.containersOn()
	subnets := []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24"), netip.MustParsePrefix("fd00:9::/64")}
	c.must(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: "app", Subnets: subnets}}})
	sp := svcSpec("db", replicas, "app")
	sp.Task.Image = "redis"
	for _, edit := range edits {
		edit(&sp)
	}
	id = c.service(sp).ID
	c.settle()
	return c, id
}

// addrsBySlot returns the addresses of a service's live tasks.
func (c *cluster) addrsBySlot(id string) map[int]string {
	out := map[int]string{}
	for _, t := range c.live(id) {
		for _, a := range t.Attachments {
			out[t.Slot] += fmt.Sprint(a.Addrs)
		}
	}
	return out
}

func (c *cluster) wantAddrs(id string, want map[int]string) {
	c.Helper()
	if got := c.addrsBySlot(id); !maps.Equal(got, want) {
		c.Fatalf("the slots have %v, want %v\n%s", got, want, c.dump())
	}
}

func (c *cluster) inUse(network string) int {
	return c.s.networks[c.s.netNames[network]].spaces[0].InUse()
}

func (c *cluster) tryChange(id string, edits ...func(*spec.ServiceSpec)) error {
	sp := c.s.services[id].Spec.Clone()
	for _, edit := range edits {
		edit(&sp)
	}
	return c.apply(Command{UpdateService: &UpdateService{Ref: id, Spec: &sp}}).Err
}

func TestSlotsKeepAddresses(t *testing.T) {
	for name, do := range map[string]func(c *cluster, id string, last spec.Task){
		"update": func(c *cluster, id string, _ spec.Task) { c.change(id, env("2")) },
		"restart": func(c *cluster, id string, _ spec.Task) {
			c.change(id, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ })
		},
		"drain": func(c *cluster, _ string, x spec.Task) { c.avail(c.nodes[x.Node], spec.AvailabilityDrain) },
		"down":  func(c *cluster, _ string, x spec.Task) { c.down(c.nodes[x.Node]) },
		"stop":  func(c *cluster, _ string, x spec.Task) { c.must(Command{StopTask: &StopTask{Ref: x.ID}}) },
		"node rm": func(c *cluster, _ string, x spec.Task) {
			c.down(c.nodes[x.Node])
			c.must(Command{RemoveNode: &RemoveNode{Ref: x.Node}})
		},
		"rollback": func(c *cluster, id string, _ spec.Task) {
			c.change(id, env("2"))
			c.settle()
			c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, id := stableCluster(t, 3, stable)
			want, tasks := c.addrsBySlot(id), c.live(id)
			victim := tasks[slices.IndexFunc(tasks, func(x spec.Task) bool { return c.s.nodes[x.Node].Role == spec.RoleWorker })]
			do(c, id, victim)
			c.settle()
			c.wantAddrs(id, want)
			if x := c.s.tasks[victim.ID]; x != nil && x.Live() {
				t.Errorf("the task wasn't replaced\n%s", c.dump())
			}
			c.checkReplay(len(c.log)/2, len(c.log)-1)
		})
	}
}

func TestLostTaskLosesItsAddress(t *testing.T) {
	c, id := stableCluster(t, 1, stable)
	endpoint := func(x spec.Task) spec.Endpoint {
		a := x.Attachments[0]
		return spec.Endpoint{Task: x.ID, TaskName: x.Name, Service: id, Node: x.Node, Network: a.Network, Addrs: a.Addrs, Tenure: a.Tenure}
	}
	old := endpoint(c.live(id)[0])
	c.down(c.nodes[old.Node])
	c.settle()
	next := endpoint(c.live(id)[0])
	if c.s.Gave(old) || !c.s.Gave(next) || next.Tenure <= old.Tenure || !slices.Equal(next.Addrs, old.Addrs) {
		t.Errorf("%+v is given: %t; %+v is given: %t", old, c.s.Gave(old), next, c.s.Gave(next))
	}
	if next.Tenure++; c.s.Gave(next) {
		t.Error("a node can raise its tenure")
	}
	if a, _ := c.s.AssignmentFor(old.Node); len(a.Tasks[0].Attachments) > 0 || a.Tasks[0].Desired != spec.DesiredShutdown {
		t.Errorf("the old node gets %+v", a.Tasks[0])
	}
	c.back(c.nodes[old.Node])
	c.settle()
	if live := c.live(id); len(live) != 1 || live[0].ID != next.Task || c.inUse("app") != 2 {
		t.Errorf("%d addresses are in use\n%s", c.inUse("app"), c.dump())
	}
}

func TestStableAddressesAreFreed(t *testing.T) {
	for name, tc := range map[string]struct {
		do         func(c *cluster, id string)
		kept, used int // on app, with the virtual IP
	}{
		"scale":  {func(c *cluster, id string) { c.scale(id, 1) }, 1, 2},
		"off":    {func(c *cluster, id string) { c.change(id, unstable) }, 0, 4},
		"svc rm": {func(c *cluster, id string) { c.must(Command{RemoveService: &RemoveService{Ref: id}}) }, 0, 0},
		"network rm": {func(c *cluster, id string) {
			c.change(id, func(sp *spec.ServiceSpec) { sp.Networks[0].Network = spec.DefaultNetwork })
		}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c, id := stableCluster(t, 3, stable)
			v := c.s.services[id]
			tc.do(c, id)
			c.settle()
			kept := slices.DeleteFunc(slices.Clone(v.SlotAddrs), func(k spec.SlotAddrs) bool { return k.Network != c.s.netNames["app"] })
			if len(kept) != tc.kept || c.inUse("app") != tc.used {
				t.Errorf("%v are kept and %d in use, want %d and %d", kept, c.inUse("app"), tc.kept, tc.used)
			}
			c.checkReplay(len(c.log) - 2)
		})
	}
}

func TestTurningOnKeepsTasksAndAddresses(t *testing.T) {
	c, id := stableCluster(t, 3)
	want, first := c.addrsBySlot(id), c.live(id)[0].ID
	c.change(id, stable)
	c.settle()
	if !c.s.tasks[first].Live() {
		t.Error("a task was replaced")
	}
	c.change(id, env("2"))
	c.settle()
	c.wantAddrs(id, want)
}

func TestFullNetworkReplacesStableTasks(t *testing.T) {
	c, _ := stableCluster(t, 0)
	c.network("tiny", "10.8.0.0/29") // a gateway, a virtual IP and four replicas
	sp := svcSpec("full", 4, "tiny")
	stable(&sp)
	id := c.service(sp).ID
	c.settle()
	want := c.addrsBySlot(id)
	c.down(c.nodes[c.live(id)[0].Node])
	c.settle()
	c.wantAddrs(id, want)
}

func TestStableByDefault(t *testing.T) {
	overlap := func(sp *spec.ServiceSpec) { sp.Update = &spec.UpdateConfig{Order: spec.StartFirst, Overlap: true} }
	c, id := stableCluster(t, 2, perSlot)
	for _, step := range []struct {
		edit func(*spec.ServiceSpec)
		want bool
	}{
		{env("2"), true}, {overlap, false}, {func(sp *spec.ServiceSpec) { sp.Update = nil }, true}, {unstable, false},
	} {
		if c.change(id, step.edit); c.s.services[id].Stable != step.want {
			t.Errorf("stable isn't %t with %+v", step.want, c.s.services[id].Spec)
		}
		c.settle()
	}

	c, id = stableCluster(t, 2)
	if c.change(id, perSlot); c.s.services[id].Stable {
		t.Error("an existing service has got the default")
	}
	old := c.s.Nodes()[2]
	old.Level = levels.V0_3
	c.s.nodes[old.ID].Level, c.strict = old.Level, false // as after a downgrade
	sp := c.s.services[id].Spec.Clone()
	if sp.Name = "other"; c.service(sp).Stable {
		t.Error("a service has the default beside an old node")
	}
	if err := c.tryChange(id, stable); !errors.Is(err, ErrLevel) || !strings.Contains(err.Error(), old.Name) {
		t.Errorf("beside an old node: %v", err)
	}
}

func TestChosenAddress(t *testing.T) {
	c, id := stableCluster(t, 1, choose("10.9.0.2")) // the first free one, which the virtual IP would get
	want := c.addrsBySlot(id)
	if !strings.HasPrefix(want[1], "[10.9.0.2 fd00:9::") {
		t.Fatalf("the replica has %v", want)
	}
	c.scale(id, 0)
	c.settle()
	if r := c.run("thief", "n1", spec.NetworkAttachment{Network: "app", Addrs: c.s.services[id].SlotAddrs[0].Addrs}); r.Err == nil {
		t.Error("the address is free while the service has no replica")
	}
	c.scale(id, 1)
	c.settle()
	c.wantAddrs(id, want)

	c.change(id, choose("10.9.0.77", "fd00:9::77"))
	c.settle()
	c.wantAddrs(id, map[int]string{1: "[10.9.0.77 fd00:9::77]"})
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	c.settle()
	if got := c.addrsBySlot(id)[1]; !strings.HasPrefix(got, "[10.9.0.2 ") || c.inUse("app") != 2 {
		t.Errorf("after the rollback the replica has %s, and %d addresses are in use", got, c.inUse("app"))
	}
	c.checkReplay(len(c.log) / 2)

	c, id = stableCluster(t, 1)
	had := c.live(id)[0]
	c.change(id, choose(had.Attachments[0].Addrs[0].String()))
	if c.settle(); c.live(id)[0].ID != had.ID {
		t.Error("choosing the address that the replica has replaces it")
	}
}

func TestStableRefusals(t *testing.T) {
	c, id := stableCluster(t, 1, choose("10.9.0.50"))
	for want, edit := range map[string]func(*spec.ServiceSpec){
		"would have 2":         func(sp *spec.ServiceSpec) { sp.Replicas = 2 },
		"update order stop":    func(sp *spec.ServiceSpec) { sp.Update = &spec.UpdateConfig{Order: spec.StartFirst} },
		"rollback order stop":  func(sp *spec.ServiceSpec) { sp.Rollback = &spec.UpdateConfig{Order: spec.StartFirst} },
		"remove it with --ip":  unstable,
		"not in its subnets":   choose("10.7.0.1"),
		"the gateway":          choose("10.9.0.1"),
		"service db":           choose("10.9.0.2"),
		"one of each family":   choose("10.9.0.60", "10.9.0.61"),
		"no addresses of thei": func(sp *spec.ServiceSpec) { stable(sp); sp.Networks = []spec.NetworkAttachment{{Network: "host"}} },
	} {
		if err := c.tryChange(id, edit); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := c.tryCanary(id, 10, env("2")); err == nil || !strings.Contains(err.Error(), "stable addresses") {
		t.Errorf("a canary: %v", err)
	}
}

func TestSparedAddressesAreLeftFree(t *testing.T) {
	spared := []netip.Addr{netip.MustParseAddr("10.9.0.2"), netip.MustParseAddr("10.9.0.4")}
	c, id := stableCluster(t, 3, func(sp *spec.ServiceSpec) { sp.Networks[0].Spare = spared })
	if got := c.s.services[id].Spec.Networks[0].Spare; got != nil {
		t.Errorf("the spec has %v", got)
	}
	for i, a := range spared {
		sp := svcSpec(fmt.Sprint("late", i), 1, "app")
		choose(a.String())(&sp)
		c.service(sp)
	}
	if left := c.s.networks[c.s.netNames["app"]].resting.Spare; len(left) > 0 {
		t.Errorf("%v still rest", left)
	}
	c.checkReplay(len(c.log) - 2)
}
