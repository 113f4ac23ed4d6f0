package attached

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// holdings are a bridge and a running container on it, which a node had before it joined.
type holdings struct {
	bridge spec.Network
	task   spec.Task
}

func newHoldings() *holdings {
	return &holdings{
		spec.Network{ID: "old-bridge", Name: "old", Driver: spec.DriverBridge, Node: "solo", Subnets: prefixes("172.20.0.0/24")},
		spec.Task{ID: "old-task", Name: "c", Node: "solo", Spec: program(), Docker: "{}", Status: spec.TaskStatus{State: spec.TaskRunning},
			Attachments: []spec.Attachment{{Network: "old-bridge", Addrs: []netip.Addr{netip.MustParseAddr("172.20.0.9")}, Aliases: []string{"db"}}}},
	}
}

func (h *holdings) request(node string) *shoalv1.AdoptRequest {
	return &shoalv1.AdoptRequest{Node: node, Networks: []*shoalv1.Network{api.Network(h.bridge)}, Tasks: []*shoalv1.Task{api.Task(h.task)}}
}

// clashing gives the bridge and its container addresses of the cluster's network app.
func clashing(h *holdings) {
	h.bridge.Subnets, h.task.Attachments[0].Addrs = prefixes("10.0.8.0/24"), []netip.Addr{netip.MustParseAddr("10.0.8.9")}
}

func TestAdoptTakesAllOrNothing(t *testing.T) {
	const noBlobs = "only containers without secrets and configs"
	each(t, []row[*holdings]{
		{"a container on a bridge", worker, func(*holdings) {}, allowed},
		{"an overlay of another node", worker, func(h *holdings) { h.bridge.Driver, h.bridge.Node, h.task.Node = spec.DriverOverlay, other, other }, allowed},
		{"a secret", worker, func(h *holdings) { h.task.Spec.Secrets = key }, invalid(noBlobs)},
		{"a config", worker, func(h *holdings) { h.task.Spec.Configs = key }, invalid(noBlobs)},
		{"the read-only socket", worker, func(h *holdings) { h.task.Spec.API = spec.APIReadOnly }, forbidden("container c: the label")},
		{"the read-only socket", manager, func(h *holdings) { h.task.Spec.API = spec.APIReadOnly }, allowed},
		{"a stack's bridge", worker, func(h *holdings) { h.bridge.Labels = map[string]string{spec.LabelStack: "shop"} }, forbidden("to a stack")},
		{"a process", worker, func(h *holdings) { h.task.Spec = spec.TaskSpec{Command: []string{"x"}} }, invalid(noBlobs)},
		{"another program's container", worker, func(h *holdings) { h.task.Spec.Owner = toOwner(cni("c")) }, invalid(noBlobs)},
		{"a network on the LAN", worker, func(h *holdings) { h.bridge.Driver = spec.DriverMacvlan }, invalid("is for the LAN")},
		{"the network of the cluster's task", worker, func(h *holdings) { h.task.Spec.NetworkOf = idOf("job") }, invalid("whose network it shares is gone")},
		{"a subnet in use", worker, clashing, allowed},
		{"a fixed address in that subnet", worker, func(h *holdings) { clashing(h); h.task.Attachments[0].Fixed = true }, invalid("its fixed address")},
		{"a network's ID", worker, func(h *holdings) { h.bridge.ID = idOf("closed") }, taken("is taken by a network")},
		{"a task's ID", worker, func(h *holdings) { h.task.ID = idOf("job") }, taken("is taken by a task")},
	}, func(c *cluster, row row[*holdings]) {
		c.addTask("job", other, nil)
		h := newHoldings()
		row.change(h)
		resp := ask(c, row.want, c.Adopt, h.request(row.node))
		if row.want != allowed {
			return
		}
		n, _ := c.st.Network(h.bridge.ID)
		t := c.task(h.task.ID)
		if len(resp.GetTasks()) != 1 || n.Driver != spec.DriverBridge || n.Node != row.node || t.Node != row.node || t.Spec.Pull != spec.PullNever {
			c.t.Errorf("got %+v and %+v, want a bridge and a container of the caller", n, t)
		}
	})
}

func TestAdoptedContainerGetsNoOtherNetwork(t *testing.T) {
	to := func(network string) func(*holdings) {
		return func(h *holdings) { h.task.Attachments[0].Network = network }
	}
	for name, k := range map[string]struct {
		change func(*holdings)
		want   string // network, aliases, whether the address stays, whether it is fixed
	}{
		"its bridge":      {func(*holdings) {}, "old [db] true false"},
		"a fixed address": {func(h *holdings) { h.task.Attachments[0].Fixed = true }, "old [db] true true"},
		"a subnet in use": {clashing, "old [db] false false"},
		"half of the pool": {func(h *holdings) {
			h.bridge.Subnets, h.task.Attachments[0].Addrs = prefixes("10.0.128.0/17"), []netip.Addr{netip.MustParseAddr("10.0.200.9")}
		}, "old [db] false false"},
		"a closed network": {to(idOf("closed")), "default [] false false"},
		"the LAN":          {to("lan"), "default [] false false"},
		"the host":         {func(h *holdings) { h.task.Attachments = []spec.Attachment{{Network: spec.HostNetwork}} }, "host [] true false"},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				h := newHoldings()
				k.change(h)
				ask(c, allowed, c.Adopt, h.request(worker))
				a := c.task(h.task.ID).Attachments[0]
				n, _ := c.st.Network(a.Network)
				if got := fmt.Sprintln(n.Name, a.Aliases, slices.Equal(a.Addrs, h.task.Attachments[0].Addrs), a.Fixed); got != k.want+"\n" {
					c.t.Errorf("got %swant %s", got, k.want)
				}
			})
		})
	}
}

// TestAdoptedNamesHideNothing: a name counts only on the worker that brings it.
func TestAdoptedNamesHideNothing(t *testing.T) {
	for _, k := range []struct{ bridge, task string }{{"old", "pay.example.test"}, {"app", "job"}, {"closed", "proxy"}} {
		inCluster(t, func(c *cluster) {
			c.addTask("job", other, nil)
			c.addService(spec.ServiceSpec{Name: "proxy", Task: program()})
			h := newHoldings()
			h.bridge.Name, h.task.Name, h.task.Attachments[0].Network = k.bridge, k.task, spec.DefaultNetwork
			ask(c, allowed, c.Adopt, h.request(worker))
			if n, _ := c.st.Network(h.bridge.ID); !n.ByWorker || !c.task(h.task.ID).ByWorker {
				c.t.Errorf("%+v: got %+v and %+v", k, n, c.task(h.task.ID))
			}
		})
	}
}

func TestAdoptOnlyAtTheJoin(t *testing.T) {
	inCluster(t, func(c *cluster) {
		late := invalid("only when it joins")
		c.addTask("job", other, func(t *state.CreateTask) { t.Later = false })
		ask(c, late, c.Adopt, newHoldings().request(other))
		ask(c, late, c.Adopt, newHoldings().request("unknown"))
		time.Sleep(adoptWithin)
		ask(c, allowed, c.Adopt, &shoalv1.AdoptRequest{Node: worker})
		time.Sleep(time.Millisecond)
		ask(c, late, c.Adopt, newHoldings().request(worker))
	})
}

func TestAdoptChecksTheRequest(t *testing.T) {
	type request = *shoalv1.AdoptRequest
	const tooMany = "can bring 1000 containers"
	each(t, []row[request]{
		{"too many containers", worker, func(r request) { r.Tasks = slices.Repeat(r.Tasks, maxAdopted+1) }, invalid(tooMany)},
		{"too many networks", worker, func(r request) { r.Networks = slices.Repeat(r.Networks, maxAdopted+1) }, invalid(tooMany)},
		{"the most containers, which are one", worker, func(r request) { r.Tasks = slices.Repeat(r.Tasks, maxAdopted) }, taken("is taken by a task")},
		{"a bad subnet", worker, func(r request) { r.Networks[0].Subnets = []string{"ten"} }, invalid("ten")},
		{"a bad address", worker, func(r request) { r.Tasks[0].Attachments[0].Addrs = []string{"ten"} }, invalid("ten")},
		{"a container in the network of another", worker, func(r request) {
			t := newHoldings().task
			t.ID, t.Name, t.Spec.NetworkOf = "old-sidecar", "sidecar", t.ID
			r.Tasks = append(r.Tasks, api.Task(t))
		}, allowed},
	}, func(c *cluster, row row[request]) {
		r := newHoldings().request(row.node)
		row.change(r)
		ask(c, row.want, c.Adopt, r)
	})
}
