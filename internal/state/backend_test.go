package state

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestBackends: containers follow their labels, networks and nodes into and out of services.
func TestBackends(t *testing.T) {
	c := newCluster(t)
	n1, n2 := c.join("n1"), c.join("n2")
	app := c.network("app", "10.7.0.0/24")
	c.network("db", "10.8.0.0/24")
	attach := func(name, node, network, label string) *spec.Task {
		return c.must(Command{CreateTask: &CreateTask{ID: c.id("task"), Name: name, Node: node, Networks: []spec.NetworkAttachment{{Network: network}},
			Spec: spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerCNI, ID: name + "1", Netns: "/run/netns/x"}, Labels: map[string]string{"app": label}}}}).Task
	}
	service := func(name, selector string) string {
		c.pass(1)
		sp := spec.ServiceSpec{Name: name, Attach: []string{selector}, Networks: []spec.NetworkAttachment{{Network: "app"}}}
		return c.must(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: sp, Created: c.now}}).Service.ID
	}
	want := func(service, names string) {
		t.Helper()
		var got []string
		for _, task := range c.s.Tasks(TaskFilter{Service: service}) {
			got = append(got, task.Name)
		}
		if strings.Join(got, " ") != names {
			t.Errorf("backends %v, want %s", got, names)
		}
	}
	attach("shop", n1.id, "app", "shop")
	shop := service("shop", "label=app=shop")
	attach("a", n2.id, "db", "shop")
	b := attach("b", n2.id, "app", "blog")
	want(shop, "shop-shop1")
	claim := spec.Endpoint{Task: b.ID, TaskName: "b", Node: n2.id, Network: app.ID, Addrs: b.Attachments[0].Addrs, Service: shop}
	if c.s.Gave(claim) {
		t.Error("a node may announce any container as a backend")
	}
	c.must(Command{ConnectNetwork: &ConnectNetwork{Network: "app", Target: "a"}})
	c.must(Command{UpdateTask: &UpdateTask{Ref: "b", Attached: &Attached{ID: "b1", Labels: map[string]string{"app": "shop"}}}})
	if want(shop, "a b shop-shop1"); !c.s.Gave(claim) {
		t.Error("a backend's endpoint is denied")
	}

	all := service("all", "label=app")
	if want(all, ""); len(c.s.Overlaps(all)) != 3 {
		t.Errorf("overlaps %v", c.s.Overlaps(all))
	}
	c.change(shop, func(sp *spec.ServiceSpec) { sp.Constraints = []string{"node.labels.trusted==yes"} })
	c.label(n2, "trusted", "yes")
	want(shop, "a b")
	want(all, "shop-shop1")
	c.must(Command{RemoveService: &RemoveService{Ref: shop}})
	want(all, "a b shop-shop1")

	wantErr(t, c.apply(Command{UpdateService: &UpdateService{Ref: all, Spec: &spec.ServiceSpec{Task: spec.TaskSpec{Command: []string{"x"}}}}}).Err, ErrInvalid, "can't change between")
	for _, bad := range []string{"", "app=shop", "label=", "label==x"} {
		wantErr(t, c.apply(Command{UpdateService: &UpdateService{Ref: all, Spec: &spec.ServiceSpec{Attach: []string{bad}}}}).Err, ErrInvalid, "use label=KEY")
	}
	c.checkReplay(4, 9)
}
