package attached

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func cni(id string) *shoalv1.Owner {
	return &shoalv1.Owner{Kind: spec.OwnerCNI, Id: id, Netns: "/run/netns/" + id}
}

// foreign returns a request for another program's container on the network app, which any node may make.
func foreign(name string) creation {
	return &shoalv1.CreateTaskRequest{Id: name, Name: name, Spec: &shoalv1.TaskSpec{Owner: cni(name)},
		Networks: []*shoalv1.NetworkAttachment{{Network: "app"}}}
}

// changeAttached asks for one of the changes of ChangeAttached. A string is the ID of a task to remove.
func (c *cluster) changeAttached(want answer, node string, change any) *shoalv1.ChangeAttachedResponse {
	c.t.Helper()
	r := &shoalv1.ChangeAttachedRequest{Node: node}
	switch change := change.(type) {
	case creation:
		r.Change = &shoalv1.ChangeAttachedRequest_Create{Create: change}
	case *shoalv1.RenameTaskRequest:
		r.Change = &shoalv1.ChangeAttachedRequest_Rename{Rename: change}
	case *shoalv1.UpdateTaskRequest:
		r.Change = &shoalv1.ChangeAttachedRequest_Update{Update: change}
	case *shoalv1.ConnectNetworkRequest:
		r.Change = &shoalv1.ChangeAttachedRequest_Connect{Connect: change}
	case *shoalv1.DisconnectNetworkRequest:
		r.Change = &shoalv1.ChangeAttachedRequest_Disconnect{Disconnect: change}
	case string:
		r.Change = &shoalv1.ChangeAttachedRequest_Remove{Remove: change}
	}
	return ask(c, want, c.ChangeAttached, r)
}

// attach attaches a container to the network app, and returns its task's ID.
func (c *cluster) attach(node, name string) string {
	c.t.Helper()
	return c.changeAttached(allowed, node, foreign(name)).GetTask().GetId()
}

func TestAttach(t *testing.T) {
	const needs = "needs an ID, an owner and one network"
	addrs := func(all ...string) func(creation) { return func(r creation) { r.Networks[0].Addrs = all } }
	ports := func(count int) func(creation) {
		return func(r creation) {
			for i := range count {
				r.Ports = append(r.Ports, &shoalv1.Port{Published: uint32(1000 + i), Target: 80, Protocol: "tcp", Mode: spec.PortHost})
			}
		}
	}
	each(t, []row[creation]{
		{"asking for more than an attachment", worker, func(r creation) {
			r.Node, r.Docker, r.Spec.Command, r.Spec.Secrets = other, "{}", []string{"x"}, []*shoalv1.BlobRef{{Name: "key"}}
		}, allowed},
		{"without an owner", worker, func(r creation) { r.Spec.Owner = nil }, invalid(needs)},
		{"without an ID", worker, func(r creation) { r.Id = "" }, invalid(needs)},
		{"without a network", worker, func(r creation) { r.Networks = nil }, invalid(needs)},
		{"with two networks", worker, func(r creation) { r.Networks = append(r.Networks, r.Networks[0]) }, invalid(needs)},
		{"of an unknown owner", worker, func(r creation) { r.Spec.Owner.Kind = "lxc" }, invalid("owner kind")},
		{"with a bad name", worker, named("a b"), invalid("a b")},
		{"with a bad port", worker, func(r creation) { r.Ports = []*shoalv1.Port{{Target: 80, Addr: "ten"}} }, invalid("ten")},
		{"with the most ports", worker, ports(maxPorts), allowed},
		{"with too many ports", worker, ports(maxPorts + 1), invalid("1025 published ports")},

		{"on a network of a stack file", worker, joining("posted"), forbidden("not manually attachable")},
		{"on one that is attachable", worker, joining("posted-open"), allowed},
		{"on a closed network", worker, joining("closed"), forbidden("not manually attachable")},
		{"on a closed network", manager, joining("closed"), allowed},
		{"on the LAN", manager, joining("lan"), invalid("their runtime's own driver")},
		{"on its bridge", worker, joining("mine"), allowed},
		{"on another node's bridge", worker, joining("theirs"), invalid("bridge on node other")},
		{"on the host's network", worker, joining(spec.HostNetwork), invalid("has no addresses")},
		{"on an unknown network", worker, joining("nosuch"), missing("nosuch")},
		{"with an address of each family", worker, func(r creation) { joining("dual")(r); addrs("10.0.20.9", "fd00::9")(r) }, allowed},
		{"with three addresses", worker, addrs("10.0.8.7", "10.0.8.8", "10.0.8.9"), invalid("too many static addresses")},
		{"with a bad address", worker, addrs("ten"), invalid("ten")},
		{"with a bad interface", worker, func(r creation) { r.Networks[0].Iface = "lo" }, invalid(`interface "lo"`)},

		{"named like a service", worker, named("www"), taken("service web has the name")},
		{"named like a host", worker, named("example.com"), taken("could hide a host")},
		{"named like a host", manager, named("example.com"), allowed},
		{"with a service's alias", worker, joining("app", "www"), invalid("service web has the name")},
		{"with a service's alias", manager, joining("app", "www"), allowed},
		{"with a task's name as its alias", worker, joining("app", "job"), invalid("task job has the name")},
		{"with an attached container's name as its alias", worker, joining("app", "peer"), allowed},
		{"with a bad alias", worker, joining("app", "a b"), invalid("a b")},
		{"with the most aliases", worker, joining("app", numbered(maxAliases)...), allowed},
		{"with too many aliases", worker, joining("app", numbered(maxAliases+1)...), invalid("65 aliases")},
	}, func(c *cluster, row row[creation]) {
		c.addNetwork(spec.Network{Name: "dual", Subnets: prefixes("10.0.20.0/24", "fd00::/64")})
		c.addTask("job", other, nil)
		c.attach(other, "peer")
		r := foreign("c")
		row.change(r)
		made := c.changeAttached(row.want, row.node, r).GetTask()
		if row.want != allowed {
			return
		}
		t := c.task(made.GetId())
		if t.Node != row.node || t.ID == r.GetId() || t.Docker != "" || len(t.Spec.Command)+len(t.Spec.Secrets) > 0 || !t.Spec.AutoRemove {
			c.t.Errorf("got %+v, want a mere attachment on the caller's node, with an ID that the caller hasn't chosen", t)
		}
		if asked := r.GetNetworks()[0]; !slices.Equal(t.Attachments[0].Aliases, asked.GetAliases()) || len(t.Ports) != len(r.GetPorts()) ||
			len(asked.GetAddrs()) > 0 && fmt.Sprint(t.Attachments[0].Addrs) != fmt.Sprint(asked.GetAddrs()) {
			c.t.Errorf("got %+v, want the aliases, ports and addresses of %v", t, r)
		}
	})
}

func TestRepeatedAttachMakesOneTask(t *testing.T) {
	inCluster(t, func(c *cluster) {
		if first, again := c.attach(worker, "c"), c.attach(worker, "c"); again != first {
			c.t.Errorf("the second call returned task %s, want %s", again, first)
		}
		r := foreign("c")
		r.Id, r.Name = "second", "second"
		c.changeAttached(taken("attached already"), worker, r)
	})
}

func TestNodeThatIsDownAttachesNothing(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.apply(state.Command{SetNodeStatus: &state.SetNodeStatus{Nodes: []state.NodeStatus{{ID: worker, Status: spec.NodeDown}}}})
		c.changeAttached(answer{connect.CodeUnavailable, "node worker is down"}, worker, foreign("c"))
		c.attach(other, "c")
	})
}

func TestLimitOfAttached(t *testing.T) {
	defer func(was int) { maxAttached = was }(maxAttached)
	maxAttached = 2
	inCluster(t, func(c *cluster) {
		c.addTask("job", worker, nil)
		c.attach(worker, "first")
		c.attach(worker, "last")
		c.changeAttached(exhausted("2 attached containers, which is the limit"), worker, foreign("more"))
		c.attach(other, "more")
	})
}

func TestNodeChangesOnlyItsAttached(t *testing.T) {
	for name, change := range map[string]struct {
		request func(ref string) any
		done    func(spec.Task) bool
	}{
		"connect": {ownChanges["connect"].request, ownChanges["connect"].done},
		"rename":  {ownChanges["rename"].request, ownChanges["rename"].done},
		"disconnect": {func(ref string) any { return &shoalv1.DisconnectNetworkRequest{Target: ref, Network: idOf("app")} },
			ownChanges["disconnect"].done},
		"update": {func(ref string) any {
			return &shoalv1.UpdateTaskRequest{Ref: ref, Attached: &shoalv1.Attached{Id: "new"}}
		},
			func(t spec.Task) bool { return t.Spec.Owner.ID == "new" }},
		"remove": {func(ref string) any { return ref }, func(t spec.Task) bool { return t.Desired == spec.DesiredRemove }},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				refused := missing("attached container on this node")
				id := c.attach(worker, "c")
				c.changeAttached(refused, other, change.request(id))
				c.changeAttached(refused, worker, change.request("c"))
				c.changeAttached(refused, worker, change.request(c.addTask("job", worker, func(t *state.CreateTask) { t.Later = false })))
				c.changeAttached(allowed, worker, change.request(id))
				if !change.done(c.task(id)) {
					c.t.Errorf("the change had no effect: %+v", c.task(id))
				}
			})
		})
	}
}

func TestAttachedGainsNoNameAndNoNetwork(t *testing.T) {
	inCluster(t, func(c *cluster) {
		id := c.attach(worker, "c")
		for _, step := range []struct {
			change any
			want   answer
		}{
			{nil, invalid("has no change")},
			{&shoalv1.ConnectNetworkRequest{Target: id, Network: "closed"}, forbidden("not manually attachable")},
			{&shoalv1.ConnectNetworkRequest{Target: id, Network: "posted-open", Aliases: []string{"example.com"}}, invalid("could hide a host")},
			{&shoalv1.RenameTaskRequest{Ref: id, Name: "a b"}, invalid("a b")},
			{&shoalv1.RenameTaskRequest{Ref: id, Name: "www"}, taken("service web has the name")},
			{&shoalv1.UpdateTaskRequest{Ref: id}, invalid("owner ID")},
			{&shoalv1.UpdateTaskRequest{Ref: id, Attached: &shoalv1.Attached{Id: "c", Dns: []string{"ten"}}}, invalid("ten")},
			{&shoalv1.DisconnectNetworkRequest{Target: id, Network: idOf("posted-open")}, missing("network of container c")},
			{&shoalv1.DisconnectNetworkRequest{Target: id, Network: idOf("app")}, allowed},
			{&shoalv1.DisconnectNetworkRequest{Target: id, Network: idOf("app")}, missing("network of container c")},
		} {
			c.changeAttached(step.want, worker, step.change)
		}
	})
}

// TestUpdateStoresWhatIsAllowed also checks that an update reaches the log exactly if it has news.
func TestUpdateStoresWhatIsAllowed(t *testing.T) {
	inCluster(t, func(c *cluster) {
		r := foreign("c")
		r.Ports = []*shoalv1.Port{{Published: 80, Target: 80, Protocol: "tcp", Mode: spec.PortHost}}
		id, told := c.changeAttached(allowed, worker, r).GetTask().GetId(), &shoalv1.Attached{Id: "c"}
		var refused []string
		for i, news := range []func(){
			func() { told.Id = "new" },
			func() { told.Labels = map[string]string{"a": "b", "huge": strings.Repeat("x", 1<<20)} },
			func() { told.Unready = strings.Repeat("x", 1000) },
			func() { told.Unpublish = true },
			func() { told.Dns = []string{"192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"} },
			func() {
				told.Networks = []*shoalv1.NetworkAttachment{{Network: idOf("app"), Aliases: []string{"www", "api"}}}
			},
		} {
			before := c.applied
			news()
			for range 2 {
				refused = c.changeAttached(allowed, worker, &shoalv1.UpdateTaskRequest{Ref: id, Attached: told}).GetRefused()
				if c.applied != before+1 {
					c.t.Fatalf("update %d has made %d commands, want 1", i, c.applied-before)
				}
			}
		}
		t := c.task(id)
		if got, want := fmt.Sprint(t.Spec.Labels, t.Ports, len(t.Spec.DNS), t.Attachments[0].Aliases), "map[a:b] [] 3 [api]"; got != want || len(t.Unready) > 100 {
			c.t.Errorf("got %s and %d bytes of a reason, want %s and a word", got, len(t.Unready), want)
		}
		if len(refused) != 1 || !strings.Contains(refused[0], "service web has the name www") {
			c.t.Errorf("the answer's refusals are %q, want that of www", refused)
		}
	})
}

// TestChangesHaveABudget: the three kinds of changes draw on one budget for each node.
func TestChangesHaveABudget(t *testing.T) {
	inCluster(t, func(c *cluster) {
		spend := func(count int) (took time.Duration) {
			began := time.Now()
			for range count {
				c.changeAttached(invalid("has no change"), worker, nil)
			}
			return time.Since(began)
		}
		if burst, more := spend(attachBurst), spend(attachRate); burst != 0 || more.Round(time.Millisecond) != time.Second {
			c.t.Errorf("the burst took %s and a second's changes %s", burst, more)
		}
		var waiting sync.WaitGroup
		defer waiting.Wait()
		for range 10 * attachRate { // more than can wait for their turn
			waiting.Go(func() { _ = c.spendAttaching(c.t.Context(), worker) })
		}
		synctest.Wait()
		tooFast := exhausted("more than 100 containers a second")
		c.changeAttached(tooFast, worker, foreign("a"))
		c.changeOwn(tooFast, worker, container("b"))
		c.newBridge(tooFast, worker, bridge("c"))
		c.attach(other, "a")
	})
}

// TestDeposedLeaderJudgesNothing: its state may be stale, so the caller must ask the new leader.
func TestDeposedLeaderJudgesNothing(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.deposed = true
		elsewhere := answer{connect.CodeUnavailable, "not the leader"}
		c.changeAttached(elsewhere, worker, "unknown")
		c.changeOwn(elsewhere, worker, &shoalv1.StopTaskRequest{Ref: "unknown"})
		ask(c, elsewhere, c.ListOwnNetworks, &shoalv1.ListOwnNetworksRequest{Node: worker})
		ask(c, elsewhere, c.ListAttached, &shoalv1.ListAttachedRequest{Node: worker})
		ask(c, elsewhere, c.ListAttachable, &shoalv1.ListAttachableRequest{Node: worker})
		ask(c, elsewhere, c.Adopt, &shoalv1.AdoptRequest{Node: worker})
		ask(c, elsewhere, c.NoteRemoteChange, &shoalv1.NoteRemoteChangeRequest{})
	})
}
