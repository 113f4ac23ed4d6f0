package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// created creates a container without starting it, as docker create does.
func (c *cluster) created(name string, n *simNode, ts spec.TaskSpec, ports ...spec.Port) Result {
	ts.Image = "box:1"
	return c.apply(Command{CreateTask: &CreateTask{
		ID: c.id("task"), Name: name, Node: n.id, Spec: ts, Ports: ports, Created: c.now, Docker: "{}", Later: true,
	}})
}

func (c *cluster) started(name string, run int) Result {
	return c.apply(Command{StartTask: &StartTask{Ref: name, Run: run, Now: c.now}})
}

// TestOwnerMustRunOnlyAtStart: Compose creates all containers before it starts any.
func TestOwnerMustRunOnlyAtStart(t *testing.T) {
	for kind, ts := range map[string]spec.TaskSpec{"network": {NetworkOf: "db"}, "pid": {PIDOf: "db"}, "ipc": {IPCOf: "db"}} {
		t.Run(kind, func(t *testing.T) {
			c := newCluster(t)
			n := c.joinAll(2)
			db := c.created("db", n[0], spec.TaskSpec{})
			app := c.created("app", n[0], ts)
			if app.Err != nil || app.Task.Spec.NetworkOf+app.Task.Spec.PIDOf+app.Task.Spec.IPCOf != db.Task.ID {
				t.Fatalf("%+v, %v; want it to have the ID of db", app.Task, app.Err)
			}
			wantErr(t, c.created("far", n[1], ts).Err, ErrInvalid, "is on node n1")
			wantErr(t, c.started("app", 1).Err, ErrInvalid, "non running container")
			for _, name := range []string{"db", "app"} {
				if err := c.started(name, 1).Err; err != nil {
					t.Fatal(err)
				}
			}
			c.must(Command{StopTask: &StopTask{Ref: "db", Remove: true}})
			c.must(Command{StopTask: &StopTask{Ref: "app"}})
			c.settle()
			wantErr(t, c.started("app", 2).Err, ErrInvalid, "was removed")
			c.checkReplay()
		})
	}
}

func TestOwnerHadToRunAtCreation(t *testing.T) {
	c := newClusterAt(t, levels.V1_0, 24)
	n := c.join("n1")
	c.created("db", n, spec.TaskSpec{})
	wantErr(t, c.created("app", n, spec.TaskSpec{NetworkOf: "db"}).Err, ErrInvalid, "non running container")
}

// TestOlderNodeSharesNoNamespace: it would ignore the setting.
func TestOlderNodeSharesNoNamespace(t *testing.T) {
	c := newCluster(t)
	n := c.joinAll(2)[1]
	c.runsLevel(n, levels.V1_0)
	c.created("db", n, spec.TaskSpec{})
	wantErr(t, c.created("app", n, spec.TaskSpec{IPCOf: "db"}).Err, ErrLevel, "node n2 has feature level")
}

func TestPortFromRange(t *testing.T) {
	c := newCluster(t)
	n := c.join("n1")
	port := spec.Port{Target: 80, Protocol: spec.TCP, Mode: spec.PortHost, RangeStart: 65534, RangeEnd: 65535}
	for _, name := range []string{"a", "b", "c"} {
		c.created(name, n, spec.TaskSpec{}, port)
	}
	gets := func(name string, run int, number uint16) {
		t.Helper()
		r, want := c.started(name, run), spec.Port{Published: number, Target: 80, Protocol: spec.TCP, Mode: spec.PortHost}
		if r.Err != nil || r.Task.Ports[0] != want {
			t.Fatalf("%s: %+v, %v; want port %d", name, r.Task, r.Err, number)
		}
		c.settle()
	}
	stop := func(name string) {
		c.must(Command{StopTask: &StopTask{Ref: name}})
		c.settle()
	}
	gets("a", 1, 65534)
	gets("b", 1, 65535)
	wantErr(t, c.started("c", 1).Err, ErrExhausted, "from 65534 to 65535")
	stop("a")
	gets("c", 1, 65534)
	stop("b")
	gets("a", 2, 65535) // its own is taken, and the range still counts

	web := svcSpec("web", 1)
	web.Ports = []spec.Port{port}
	wantErr(t, c.apply(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: web}}).Err, ErrInvalid, "only single tasks")
	port.RangeEnd = 1
	wantErr(t, c.created("d", n, spec.TaskSpec{}, port).Err, ErrInvalid, "rising range")
	c.checkReplay()
}
