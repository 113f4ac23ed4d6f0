package state

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func withBackends(backends ...string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.Backends, sp.Replicas = backends, 0 }
}

// observe stores a change of a service's servers, as the leader does.
func (c *cluster) observe(id string, edit func(*spec.Outside)) {
	c.Helper()
	v := c.s.services[id]
	o := v.Outside.Clone()
	edit(o)
	c.must(Command{ObserveBackends: &ObserveBackends{Service: id, Version: v.Version, Outside: *o}})
}

func (c *cluster) wantServers(id, want string) {
	c.Helper()
	var got []string
	for _, s := range c.s.services[id].Outside.AllServers() {
		got = append(got, strings.TrimSpace(fmt.Sprint(s.Addr, " ", len(s.StandIns), " ", s.Leaving)))
	}
	if text := strings.Join(got, ", "); text != want {
		c.Fatalf("the servers are %q, want %q", text, want)
	}
}

func TestBackendsKeepTheirStandIns(t *testing.T) {
	c, id := stableCluster(t, 0, withBackends("192.0.2.7:1", "[2001:db8::7]:1"))
	c.wantServers(id, "192.0.2.7 1, 2001:db8::7 1")
	first, used := c.s.services[id].Outside.Servers[0].StandIns[0], c.inUse("app")
	c.change(id, withBackends("192.0.2.7:1"))
	c.wantServers(id, "192.0.2.7 1, 2001:db8::7 1 draining")
	c.change(id, withBackends("192.0.2.8:1"))
	c.wantServers(id, "192.0.2.7 1 replaced, 192.0.2.8 1, 2001:db8::7 1 draining")
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	c.wantServers(id, "192.0.2.7 1, 192.0.2.8 1 replaced, 2001:db8::7 1 draining")
	c.observe(id, func(o *spec.Outside) { o.Servers = o.Servers[:1] })
	if got := c.s.services[id].Outside.Servers[0].StandIns[0]; got != first || c.inUse("app") != used {
		t.Errorf("the stand-in is %v, with %d addresses in use; want %v and %d", got, c.inUse("app"), first, used)
	}
	c.checkReplay()
	c.must(Command{RemoveService: &RemoveService{Ref: id}})
	if len(c.s.Backed()) != 0 || c.inUse("app") != used-2 {
		t.Errorf("a removed service leaves %v, and %d addresses in use", c.s.Backed(), c.inUse("app"))
	}
}

func TestObservationsConflictWithNoUpdate(t *testing.T) {
	c, id := stableCluster(t, 0, withBackends("192.0.2.7:1"))
	read := c.s.services[id].Version
	for _, health := range []string{spec.BackendUp, spec.BackendDown} {
		c.observe(id, func(o *spec.Outside) { o.Servers[0].Health = health })
	}
	update := Command{UpdateService: &UpdateService{Ref: id, Version: read, Spec: new(c.s.services[id].Spec.Clone())}}
	c.must(update)
	c.observe(id, func(o *spec.Outside) { o.Servers[0].Health = spec.BackendUp })
	for _, stale := range []Command{update, {ObserveBackends: &ObserveBackends{Service: id, Version: read}}} {
		if err := c.apply(stale).Err; !errors.Is(err, ErrConflict) {
			t.Errorf("%s after another update: %v, want a conflict", stale.Kind(), err)
		}
	}
}

func TestReplicasStayUntilBackendsServe(t *testing.T) {
	c, id := stableCluster(t, 2)
	c.change(id, withBackends("192.0.2.7:1"))
	c.settle()
	if n := len(c.live(id)); n != 2 {
		t.Fatalf("%d replicas before a backend is up, want 2", n)
	}
	c.observe(id, func(o *spec.Outside) { o.KeepsReplicas = false })
	c.settle()
	if n := len(c.live(id)); n != 0 {
		t.Errorf("%d replicas after the handover, want none", n)
	}
}

func TestNameInAFullNetwork(t *testing.T) {
	c, _ := stableCluster(t, 0)
	c.network("small", "10.8.0.0/29")
	sp := svcSpec("named", 0, "small")
	sp.Backends = []string{"db:1"}
	id := c.service(sp).ID
	c.observe(id, func(o *spec.Outside) {
		for _, a := range []string{"127.0.0.1", "192.0.2.1", "192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4", "192.0.2.5", "192.0.2.6"} {
			o.Servers = append(o.Servers, spec.OutsideServer{Backend: "db:1", Addr: netip.MustParseAddr(a), Port: 1})
		}
	})
	c.wantServers(id, "192.0.2.1 1, 192.0.2.2 1, 192.0.2.3 1, 192.0.2.4 1")
	if failed := c.s.services[id].Outside.Failed; len(failed) != 1 {
		t.Errorf("the failures are %v, want one for the name", failed)
	}
	if err := c.tryChange(id, withBackends("db:1", "192.0.2.9:1")); !errors.Is(err, ErrExhausted) {
		t.Errorf("one more backend: %v, want no free address", err)
	}
}
