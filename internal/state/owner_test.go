package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// TestForeignTask: what another program owns has addresses and names like any task, and nothing
// that Shoal would have to run.
func TestForeignTask(t *testing.T) {
	c := newCluster(t)
	n1, n2 := c.join("n1"), c.join("n2")
	c.network("app", "10.7.0.0/24")
	c.network("db", "10.8.0.0/24")
	owner := func(id string) spec.Owner {
		return spec.Owner{Kind: spec.OwnerCNI, ID: id, Netns: "/run/netns/" + id}
	}
	run := func(name, node string, o spec.Owner, change func(*CreateTask)) Result {
		cmd := &CreateTask{ID: c.id("task"), Name: name, Node: node, Spec: spec.TaskSpec{Owner: o, AutoRemove: true}, Created: c.now,
			Networks: []spec.NetworkAttachment{{Network: "app", Iface: "eth1", MAC: "02:00:00:00:00:07", Addrs: addrs("10.7.0.9"), Aliases: []string{"www"}}}}
		if change != nil {
			change(cmd)
		}
		return c.apply(Command{CreateTask: cmd})
	}
	r := run("web", n1.id, owner("c1"), nil)
	if r.Err != nil {
		t.Fatal(r.Err)
	}
	if a := r.Task.Attachments[0]; a.Iface != "eth1" || a.MAC != "02:00:00:00:00:07" || a.Addrs[0].String() != "10.7.0.9" {
		t.Errorf("attachment %+v", a)
	}
	if !c.s.Gave(spec.Endpoint{Task: r.Task.ID, TaskName: "web", Network: r.Task.Attachments[0].Network, Addrs: addrs("10.7.0.9"), Aliases: []string{"www"}, Node: n1.id}) {
		t.Error("its endpoint isn't known as the managers' gift")
	}
	a, err := c.s.AssignmentFor(n1.id)
	if err != nil || len(a.Tasks) != 1 || a.Tasks[0].Spec.Owner != owner("c1") {
		t.Errorf("its node gets %+v, %v", a.Tasks, err)
	}
	if level, what := (Command{CreateTask: &CreateTask{Spec: spec.TaskSpec{Owner: owner("c1")}}}).Need(); level <= levels.V0_1 {
		t.Errorf("needs level %d for %s", level, what)
	}

	wantErr(t, run("other", n1.id, owner("c1"), nil).Err, ErrExists, "attached already, as task web")
	wantErr(t, run("other", "", owner("c2"), nil).Err, ErrInvalid, "give its node")
	wantErr(t, run("other", n2.id, owner("c2"), nil).Err, ErrInUse, "10.7.0.9")
	wantErr(t, run("other", n2.id, spec.Owner{Kind: "x", ID: "c2", Netns: "/x"}, nil).Err, ErrInvalid, "owner kind")
	wantErr(t, run("other", n2.id, spec.Owner{Kind: spec.OwnerCNI, ID: "c2", Netns: "x/../y"}, nil).Err, ErrInvalid, "absolute path")
	wantErr(t, run("other", n2.id, owner("c2"), func(c *CreateTask) { c.Spec.Command = []string{"x"} }).Err, ErrInvalid, "can't have a command")
	wantErr(t, run("other", n2.id, owner("c2"), func(c *CreateTask) { c.Networks[0].Iface = "eth0.7" }).Err, ErrInvalid, "like eth0 or net1")
	wantErr(t, run("other", n2.id, owner("c2"), func(c *CreateTask) { c.Networks[0].MAC = "03:00:00:00:00:07" }).Err, ErrInvalid, "unicast")
	wantErr(t, c.apply(Command{StartTask: &StartTask{Ref: "web", Run: 1, Restart: true, Now: c.now}}).Err, ErrInvalid, "container of another program (cni c1)")
	wantErr(t, c.apply(Command{CreateTask: &CreateTask{ID: c.id("task"), Name: "x", Spec: spec.TaskSpec{Command: []string{"x"}, NetworkOf: "web"}}}).Err, ErrInvalid, "share the network of it there")

	// A further network of the same container.
	wantErr(t, c.apply(Command{ConnectNetwork: &ConnectNetwork{Network: "db", Target: "web", Iface: "eth1"}}).Err, ErrExists, "has an interface eth1 already")
	c.must(Command{ConnectNetwork: &ConnectNetwork{Network: "db", Target: "web", Iface: "eth7", MAC: "02:00:00:00:00:08"}})
	if web, _ := c.s.Task("web"); web.Attachments[1].Iface != "eth7" || web.Attachments[1].MAC != "02:00:00:00:00:08" {
		t.Errorf("second attachment %+v", web.Attachments[1])
	}

	// Its end gives the addresses back.
	c.must(Command{ReportTasks: &ReportTasks{Node: n1.id, Now: c.now, Tasks: map[string]spec.TaskStatus{r.Task.ID: {State: spec.TaskRunning, At: c.now}}}})
	c.must(Command{ReportTasks: &ReportTasks{Node: n1.id, Now: c.now, Tasks: map[string]spec.TaskStatus{r.Task.ID: {State: spec.TaskComplete, At: c.now + 1, Released: true}}}})
	if _, err := c.s.Task("web"); err == nil {
		t.Error("it is still known after its end")
	}
	if r := run("web", n2.id, owner("c2"), nil); r.Err != nil {
		t.Errorf("its name and address are not free: %v", r.Err)
	}
	c.checkReplay(4)
}

// TestAttachedLater: what is learned of a container after it was attached, which needs level 7.
func TestAttachedLater(t *testing.T) {
	c := newCluster(t)
	n1 := c.join("n1")
	c.network("app", "10.7.0.0/24")
	create := Command{CreateTask: &CreateTask{ID: c.id("task"), Name: "docker-x", Node: n1.id, Created: c.now, Networks: []spec.NetworkAttachment{{Network: "app"}},
		Spec: spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerDocker, ID: "x", Netns: "/run/docker/netns/x"}, AutoRemove: true}}}
	if level, what := create.Need(); level != 7 || !strings.Contains(what, "docker") {
		t.Errorf("needs level %d for %s", level, what)
	}
	network := c.must(create).Task.Attachments[0].Network
	update := func(ref string, a Attached) Result {
		return c.apply(Command{UpdateTask: &UpdateTask{Ref: ref, Attached: &a}})
	}
	r := update("docker-x", Attached{ID: "3f0c", Labels: map[string]string{"tier": "web"}, Aliases: map[string][]string{network: {"www"}, "gone": {"x"}}})
	if r.Err != nil {
		t.Fatal(r.Err)
	}
	if got := r.Task; got.Spec.Owner.ID != "3f0c" || got.Spec.Owner.Netns != "/run/docker/netns/x" || got.Spec.Labels["tier"] != "web" || !slices.Equal(got.Attachments[0].Aliases, []string{"www"}) {
		t.Errorf("it is %+v", got)
	}
	c.must(Command{CreateTask: &CreateTask{ID: c.id("task"), Name: "own", Node: n1.id, Created: c.now, Spec: spec.TaskSpec{Command: []string{"x"}}, Networks: []spec.NetworkAttachment{{Network: "app"}}}})
	wantErr(t, update("own", Attached{ID: "3f0c"}).Err, ErrInvalid, "no container of another program")
	wantErr(t, update("docker-x", Attached{}).Err, ErrInvalid, "owner ID")
	wantErr(t, update("docker-x", Attached{ID: "3f0c", Aliases: map[string][]string{network: {"a b"}}}).Err, ErrInvalid, "alias")
	c.checkReplay(4)
}
