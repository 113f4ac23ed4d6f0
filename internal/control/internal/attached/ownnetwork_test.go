package attached

import (
	"fmt"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

type bridgeRequest = *shoalv1.CreateNetworkRequest

func bridge(name string, subnets ...string) bridgeRequest {
	return &shoalv1.CreateNetworkRequest{Id: name, Name: name, Driver: spec.DriverBridge, Subnets: subnets}
}

func (c *cluster) newBridge(want answer, node string, r bridgeRequest) *shoalv1.Network {
	c.t.Helper()
	return ask(c, want, c.ChangeOwnNetwork,
		&shoalv1.ChangeOwnNetworkRequest{Node: node, Change: &shoalv1.ChangeOwnNetworkRequest_Create{Create: r}}).GetNetwork()
}

func TestCreateBridge(t *testing.T) {
	const onlyBridges, share = "only bridge networks", "can cover 1/8"
	label := func(key, value string) func(bridgeRequest) {
		return func(r bridgeRequest) { r.Labels = map[string]string{key: value} }
	}
	subnet := func(p string) func(bridgeRequest) { return func(r bridgeRequest) { r.Subnets = []string{p} } }
	each(t, []row[bridgeRequest]{
		{"for another node", worker, func(r bridgeRequest) { r.Node, r.Engine = other, other }, allowed},
		{"with a label", manager, label("a", "b"), allowed},
		{"an overlay", worker, func(r bridgeRequest) { r.Driver = spec.DriverOverlay }, invalid(onlyBridges)},
		{"config-only", worker, func(r bridgeRequest) { r.ConfigOnly = true }, invalid(onlyBridges)},
		{"without an ID", worker, func(r bridgeRequest) { r.Id = "" }, invalid(onlyBridges)},
		{"with too many settings", worker, label("a", strings.Repeat("x", spec.MaxDocker)), invalid("bytes of settings")},
		{"in a stack", worker, label(spec.LabelStack, "shop"), forbidden("to a stack")},
		{"owned by a stack", worker, label(spec.LabelOwner, "shop"), forbidden("to a stack")},
		{"with a bad subnet", worker, subnet("ten"), invalid("ten")},
		{"with its share of a pool", worker, subnet("10.0.128.0/19"), allowed},
		{"with more than its share", worker, subnet("10.0.128.0/18"), exhausted(share)},
		{"with its share of IPv6", worker, subnet("fd00::/51"), allowed},
		{"with more than its share of IPv6", worker, subnet("fd00::/50"), exhausted(share)},
		{"outside of the pools", worker, subnet("172.20.0.0/16"), allowed},
	}, func(c *cluster, row row[bridgeRequest]) {
		r := bridge("b")
		row.change(r)
		made := c.newBridge(row.want, row.node, r)
		if made == nil {
			return
		}
		if n, err := c.st.Network(made.GetId()); err != nil || n.Node != row.node || n.ByWorker != (row.node == worker) || n.ID == r.GetId() {
			c.t.Errorf("got %+v and %v, want a bridge of the caller, with an ID that the caller hasn't chosen", n, err)
		}
	})
}

func TestLimitsOfBridges(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.newBridge(allowed, worker, bridge("a", "10.0.128.0/20"))
		c.newBridge(allowed, worker, bridge("b", "10.0.144.0/20"))
		c.newBridge(exhausted("can cover 1/8"), worker, bridge("c", "10.0.160.0/28"))
		for i, name := range numbered(maxOwnNetworks - 2) {
			c.newBridge(allowed, worker, bridge(name, fmt.Sprintf("172.20.%d.0/24", i)))
		}
		c.newBridge(exhausted("can have 128 networks"), worker, bridge("c", "172.21.0.0/24"))
		c.newBridge(allowed, worker, bridge("b", "10.0.144.0/20")) // a repeated call
		c.newBridge(allowed, other, bridge("c", "10.0.160.0/28"))
	})
}

func TestNodeRemovesOnlyItsBridges(t *testing.T) {
	inCluster(t, func(c *cluster) {
		remove := func(want answer, ref string) {
			ask(c, want, c.ChangeOwnNetwork, &shoalv1.ChangeOwnNetworkRequest{Node: worker, Change: &shoalv1.ChangeOwnNetworkRequest_Remove{Remove: ref}})
		}
		for _, ref := range []string{idOf("theirs"), idOf("posted-open"), "mine", ""} {
			remove(missing("bridge of this node"), ref)
		}
		remove(allowed, idOf("mine"))
		if _, err := c.st.Network("mine"); err == nil {
			c.t.Error("the bridge is still there")
		}
	})
}

func TestListOwnNetworks(t *testing.T) {
	inCluster(t, func(c *cluster) {
		list := func(want answer, node, ref string) (shown string) {
			for _, n := range ask(c, want, c.ListOwnNetworks, &shoalv1.ListOwnNetworksRequest{Node: node, Ref: ref}).GetNetworks() {
				shown += fmt.Sprint(n.GetId(), n.GetLabels())
			}
			return shown
		}
		list(forbidden("not manually attachable"), worker, "closed")
		list(missing("network"), worker, "theirs")
		own := c.newBridge(allowed, other, bridge("app")).GetId()
		impostor := c.newBridge(allowed, other, bridge(idOf("posted-open"))).GetId()
		for _, k := range []struct{ node, ref, want string }{
			{worker, "", idOf("mine") + "map[team:a]"},
			{worker, "mine", idOf("mine") + "map[team:a]"},
			{worker, "app", idOf("app") + "map[]"},
			{other, "app", own + "map[]"},
			{other, idOf("posted-open"), idOf("posted-open") + "map[]"},
			{other, impostor, impostor + "map[]"},
			{manager, "closed", idOf("closed") + "map[]"},
		} {
			if got := list(allowed, k.node, k.ref); got != k.want {
				c.t.Errorf("%s asks for %q: got %s, want %s", k.node, k.ref, got, k.want)
			}
		}
	})
}
