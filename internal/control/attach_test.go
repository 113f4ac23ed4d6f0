package control

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestWorkerAttaches: a worker gets what its containers need, and nothing else.
func TestWorkerAttaches(t *testing.T) {
	m, w := newNode(t, "manager", spec.RoleManager), newNode(t, "worker", spec.RoleWorker)
	m.node.Level, w.node.Level = state.Level, state.Level
	m.start()
	if _, err := m.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
		t.Fatal(err)
	}
	w.start()
	join(t, m, w)
	ctx, user, worker := testCtx(t), m.as(m.node.ID, spec.RoleManager), m.as(w.node.ID, spec.RoleWorker)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	on := func(network string, aliases ...string) []*shoalv1.NetworkAttachment {
		return []*shoalv1.NetworkAttachment{{Network: network, Aliases: aliases}}
	}
	type change = shoalv1.ChangeAttachedRequest
	create := func(name string, nets []*shoalv1.NetworkAttachment) *change {
		return &change{Node: w.node.ID, Change: &shoalv1.ChangeAttachedRequest_Create{Create: &shoalv1.CreateTaskRequest{Id: spec.NewID(), Name: name, Node: m.node.ID, Networks: nets,
			Spec: &shoalv1.TaskSpec{Hostname: "db", Command: []string{"true"}, Owner: &shoalv1.Owner{Kind: spec.OwnerCNI, Id: name, Netns: "/run/netns/x"}}}}}
	}
	program, own := &shoalv1.TaskSpec{Command: []string{"true"}}, spec.NewID()
	must(user.CreateNetwork(ctx, &shoalv1.CreateNetworkRequest{Name: "app", Subnets: []string{"10.77.0.0/29"}}))
	must(user.CreateNetwork(ctx, &shoalv1.CreateNetworkRequest{Name: "closed", Unattachable: true}))
	must(user.CreateService(ctx, &shoalv1.CreateServiceRequest{Spec: &shoalv1.ServiceSpec{Name: "web", Task: program, Networks: on("app", "www")}}))
	must(user.CreateTask(ctx, &shoalv1.CreateTaskRequest{Id: own, Name: "db", Node: w.node.ID, Spec: program, Networks: on("app", "sql")}))
	others := create("theirs", on("closed"))
	others.Node = m.node.ID
	theirs, err := user.ChangeAttached(ctx, others)
	must(nil, err)

	first := create("box", on("app", "crate"))
	must(worker.ChangeAttached(ctx, first))
	made, err := worker.ChangeAttached(ctx, first) // as after a lost answer
	must(nil, err)
	box := made.GetTask()
	if box.GetNode() != w.node.ID || box.GetId() == first.GetCreate().GetId() || box.GetSpec().GetHostname() != "" || len(box.GetSpec().GetCommand()) > 0 {
		t.Errorf("the worker has chosen too much of %v", box)
	}
	unowned := create("x", on("app"))
	unowned.GetCreate().Spec = program
	for _, c := range []struct {
		req  *change
		want string
	}{
		{others, "may not send requests for node"},
		{unowned, "needs an ID, an owner"},
		{&change{}, "no change"},
		{create("x", on("closed")), "not manually attachable"},
		{create("x", on("host")), "has no addresses"},
		{create("WEB", on("app")), "service web has the name"},
		{create("x", on("app", "www")), "service web has the name"},
		{create("x", on("app", "db")), "task db has the name"},
		{create("sql", on("app")), "task db has the name"},
		{create("x", on("app", "example.com")), "without dots"},
		{&change{Change: &shoalv1.ChangeAttachedRequest_Remove{Remove: own}}, "no such attached"},
		{&change{Change: &shoalv1.ChangeAttachedRequest_Remove{Remove: theirs.GetTask().GetId()}}, "no such attached"},
		{&change{Change: &shoalv1.ChangeAttachedRequest_Update{Update: &shoalv1.UpdateTaskRequest{Ref: own}}}, "no such attached"},
		{&change{Change: &shoalv1.ChangeAttachedRequest_Rename{Rename: &shoalv1.RenameTaskRequest{Ref: box.GetId(), Name: "sql"}}}, "task db has the name"},
		{&change{Change: &shoalv1.ChangeAttachedRequest_Connect{Connect: &shoalv1.ConnectNetworkRequest{Target: box.GetId(), Network: "closed"}}}, "not manually attachable"},
		{&change{Change: &shoalv1.ChangeAttachedRequest_Disconnect{Disconnect: &shoalv1.DisconnectNetworkRequest{Target: "web", Network: "app"}}}, "no such attached"},
	} {
		if c.req.GetNode() == "" {
			c.req.Node = w.node.ID
		}
		if _, err := worker.ChangeAttached(ctx, c.req); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.req, err, c.want)
		}
	}
	_, err = user.CreateService(ctx, &shoalv1.CreateServiceRequest{Spec: &shoalv1.ServiceSpec{Name: "late", Task: program, Networks: on("app", "crate")}})
	if connect.CodeOf(err) != connect.CodeAlreadyExists {
		t.Errorf("a service shares the alias of a worker's container: %v", err)
	}

	tasks, err := worker.ListAttached(ctx, &shoalv1.ListAttachedRequest{Node: w.node.ID})
	must(nil, err)
	nets, err := worker.ListAttachable(ctx, &shoalv1.ListAttachableRequest{Node: w.node.ID})
	must(nil, err)
	if len(tasks.GetTasks()) != 1 || strings.Contains(nets.String(), "closed") {
		t.Errorf("the worker sees %v and %v", tasks, nets)
	}
	for _, want := range []string{"10.77.0.6", "10.77.0.5", "10.77.0.6"} { // all others are taken
		got, err := worker.OfferAddress(ctx, &shoalv1.OfferAddressRequest{Node: w.node.ID, Network: "app", Subnet: "10.77.0.0/29"})
		must(nil, err)
		if got.GetAddr() != want {
			t.Errorf("offered %v, want %s", got, want)
		}
	}
}
