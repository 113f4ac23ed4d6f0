package state

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// later creates a task on n1 that is started later.
func (c *cluster) later(name string, ports []spec.Port, nets ...spec.NetworkAttachment) *task {
	c.Helper()
	return c.s.tasks[c.must(Command{CreateTask: &CreateTask{
		ID: c.id("task"), Name: name, Node: "n1", Spec: spec.TaskSpec{Command: []string{"x"}}, Networks: nets, Ports: ports,
		Created: c.now, Later: true,
	}}).Task.ID]
}

func (c *cluster) begin(t *task) error {
	c.Helper()
	err := c.apply(Command{StartTask: &StartTask{Ref: t.ID, Run: t.Run + 1, Now: c.now}}).Err
	c.settle()
	return err
}

func (c *cluster) halt(t *task) {
	c.Helper()
	c.must(Command{StopTask: &StopTask{Ref: t.ID}})
	c.settle()
}

// TestTakenAtTheStart: Compose creates a container's successor while the container runs.
func TestTakenAtTheStart(t *testing.T) {
	fixed := spec.NetworkAttachment{Network: "app", Addrs: addrs("10.5.0.9")}
	port := []spec.Port{{Published: 8080, Target: 80, Protocol: spec.TCP, Mode: spec.PortHost}}
	for name, create := range map[string]func(*cluster, string) *task{
		"port":    func(c *cluster, name string) *task { return c.later(name, port) },
		"address": func(c *cluster, name string) *task { return c.later(name, nil, fixed) },
	} {
		c := newCluster(t)
		c.join("n1")
		c.network("app", "10.5.0.0/24")
		old := create(c, "old")
		if err := c.begin(old); err != nil {
			t.Fatal(err)
		}
		next := create(c, "next")
		if err := c.begin(next); !errors.Is(err, ErrInUse) {
			t.Errorf("%s: a start beside its holder: %v", name, err)
		}
		c.halt(old)
		if err := c.begin(next); err != nil || next.Status.State != spec.TaskRunning {
			t.Errorf("%s: a start after its holder: %v, %s", name, err, next.Status.State)
		}
		c.checkReplay()
	}
}

func TestAnyPortAgain(t *testing.T) {
	c := newCluster(t)
	c.join("n1")
	first := c.later("first", []spec.Port{{Target: 80, Protocol: spec.TCP, Mode: spec.PortHost}})
	err := c.begin(first)
	had := first.Ports[0].Published
	c.halt(first)
	err = errors.Join(err, c.begin(c.later("other", first.Ports)), c.begin(first))
	if now := first.Ports[0].Published; err != nil || had == 0 || now == 0 || now == had {
		t.Errorf("it had port %d, which another has taken, and now has %d: %v", had, now, err)
	}
}

func TestConnectStopped(t *testing.T) {
	c := newCluster(t)
	c.join("n1")
	app := c.network("app", "10.5.0.0/24")
	x := c.later("x", nil)
	connect := func(addr string) error {
		return c.apply(Command{ConnectNetwork: &ConnectNetwork{Network: "app", Target: "x", Addrs: addrs(addr)}}).Err
	}
	if err := connect("10.6.0.9"); !errors.Is(err, ErrInvalid) {
		t.Errorf("an address outside of the subnet: %v", err)
	}
	err := errors.Join(connect("10.5.0.9"), c.begin(x))
	if a := x.Attachments; err != nil || len(a) != 2 || a[1].Addrs[0].String() != "10.5.0.9" || a[0].Iface == a[1].Iface {
		t.Fatalf("%v: %+v", err, a)
	}
	c.halt(x)
	c.must(Command{DisconnectNetwork: &DisconnectNetwork{Network: spec.DefaultNetwork, Target: "x"}})
	if err := c.begin(x); err != nil || len(x.Attachments) != 1 || x.Attachments[0].Network != app.ID {
		t.Errorf("%v: %+v", err, x.Attachments)
	}
	c.checkReplay()
}

func TestReservedAddresses(t *testing.T) {
	c := newCluster(t)
	c.join("n1")
	create := func(name, reserved string) Result {
		return c.apply(Command{CreateNetwork: &CreateNetwork{IPv6: true, Network: spec.Network{
			ID: c.id("net"), Name: name, Subnets: []netip.Prefix{netip.MustParsePrefix("10.5.0.0/24")},
			Reserved: map[string]netip.Addr{"router": netip.MustParseAddr(reserved)},
		}}})
	}
	if err := create("wrong", "10.6.0.2").Err; !errors.Is(err, ErrInvalid) {
		t.Errorf("a reserved address outside of the subnet: %v", err)
	}
	create("app", "10.5.0.2")
	got := c.run("x", "n1", spec.NetworkAttachment{Network: "app"}).Task.Attachments[0].Addrs
	if len(got) != 2 || got[0].String() != "10.5.0.3" || !got[1].Is6() || !got[1].IsPrivate() {
		t.Errorf("addresses %v", got)
	}
	c.checkReplay()
}
