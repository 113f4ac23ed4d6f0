package state

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestSharedNetwork: a task that shares another's network is on its node, without an address
// of its own, and has nothing besides that is the other's to have.
func TestSharedNetwork(t *testing.T) {
	c := newCluster(t)
	n1, n2 := c.join("n1"), c.join("n2")
	c.network("app", "10.7.0.0/24")
	vpn := c.own("vpn", n2.id)
	run := func(name, node, of string, change func(*CreateTask)) Result {
		cmd := &CreateTask{ID: c.id("task"), Name: name, Node: node, Spec: spec.TaskSpec{Command: []string{"x"}, NetworkOf: of}, Created: c.now}
		if change != nil {
			change(cmd)
		}
		return c.apply(Command{CreateTask: cmd})
	}
	r := run("app", "", "vpn", nil)
	if r.Err != nil || r.Task.Node != n2.id || r.Task.Spec.NetworkOf != vpn.ID || len(r.Task.Attachments[0].Addrs) != 0 {
		t.Fatalf("%+v, %v", r.Task, r.Err)
	}
	c.settle()
	if r := run("third", "", "app", nil); r.Err != nil || r.Task.Spec.NetworkOf != vpn.ID {
		t.Errorf("beside one that shares: %+v, %v; want it to share vpn's", r.Task, r.Err)
	}
	wantErr(t, run("a", n1.id, "vpn", nil).Err, ErrInvalid, "is on node n2")
	wantErr(t, run("a", "", "vpn", func(c *CreateTask) { c.Spec.Hostname = "h" }).Err, ErrInvalid, "hostname and the network mode")
	wantErr(t, run("a", "", "vpn", func(c *CreateTask) { c.Spec.DNS = addrs("10.0.0.1") }).Err, ErrInvalid, "dns and the network mode")
	wantErr(t, run("a", "", "vpn", func(c *CreateTask) {
		c.Ports = []spec.Port{{Target: 80, Published: 80, Protocol: "tcp", Mode: spec.PortHost}}
	}).Err, ErrInvalid, "port publishing and the container type network mode")
	wantErr(t, run("a", "", "vpn", func(c *CreateTask) { c.Networks = []spec.NetworkAttachment{{Network: "app"}} }).Err, ErrInvalid, "another network")
	if r := run("a", "", "nosuch", nil); r.Err == nil || !strings.Contains(r.Err.Error(), "nosuch") {
		t.Errorf("of a task that is not there: %v", r.Err)
	}
	wantErr(t, c.apply(Command{ConnectNetwork: &ConnectNetwork{Network: "app", Target: "app"}}).Err, ErrInvalid, "shares the network of task vpn")

	c.must(Command{StopTask: &StopTask{Ref: "vpn"}})
	c.must(Command{StopTask: &StopTask{Ref: "app"}})
	c.settle()
	wantErr(t, run("a", "", "vpn", nil).Err, ErrInvalid, "non running container")
	wantErr(t, c.apply(Command{StartTask: &StartTask{Ref: "app", Run: 1, Now: c.now}}).Err, ErrInvalid, "non running container")
	c.must(Command{StartTask: &StartTask{Ref: "vpn", Run: 1, Now: c.now}})
	c.must(Command{StartTask: &StartTask{Ref: "app", Run: 1, Now: c.now}})
	c.must(Command{StopTask: &StopTask{Ref: "vpn", Remove: true}})
	c.must(Command{StopTask: &StopTask{Ref: "app"}})
	c.settle()
	wantErr(t, c.apply(Command{StartTask: &StartTask{Ref: "app", Run: 2, Now: c.now}}).Err, ErrInvalid, "was removed")
	c.checkReplay(4)
}
