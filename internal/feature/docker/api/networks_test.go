package api

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	moby "github.com/moby/moby/client"
)

func TestNetworkCreate(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	type options = moby.NetworkCreateOptions
	ipam := network.IPAM{Driver: "default", Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.77.0.0/24"),
		Gateway: netip.MustParseAddr("10.77.0.9"), IPRange: netip.MustParsePrefix("10.77.0.128/25")}}}
	labels, mtu := map[string]string{"a": "b"}, map[string]string{"com.docker.network.driver.mtu": "1400"}
	id := n.overlay("app1", options{IPAM: &ipam, Internal: true, Attachable: true, Labels: labels, Options: mtu})
	got, err := n.NetworkInspect(ctx, "app1", moby.NetworkInspectOptions{Scope: "swarm"})
	must(t, err)
	sameJSON(t, "the network", got.Network.Network, network.Network{Name: "app1", ID: id, Created: got.Network.Created,
		Scope: "swarm", Driver: "overlay", EnableIPv4: true, IPAM: ipam, Internal: true, Attachable: true, Options: mtu,
		Labels: labels})
	n.fails(404, "network app1 not found", errOf(n.NetworkInspect(ctx, "app1", moby.NetworkInspectOptions{Scope: "local"})))

	made, err := n.NetworkCreate(ctx, "odd", options{Driver: "overlay", Options: map[string]string{"colour": "red"}})
	if must(t, err); !strings.Contains(strings.Join(made.Warning, ""), "option colour is ignored") {
		t.Errorf("warnings: %q", made.Warning)
	}
	for _, c := range []struct {
		name string
		with options
		code int
		text string
	}{
		{"app1", options{Driver: "overlay"}, 409, "network with name app1 already exists"},
		{"", options{}, 400, "network name cannot be blank"},
		{"x", options{Options: map[string]string{"mtu": "big"}}, 400, "want a number of bytes"},
		{"x", options{Driver: "overlay", IPAM: &ipam}, 403, "overlaps"},
		{"x", options{Driver: "weave"}, 501, "network driver weave is not supported"},
		{"x", options{Driver: "overlay", Ingress: true}, 501, "ingress networks are not supported"},
		{"x", options{ConfigFrom: "app1"}, 400, "--config-from is for the drivers macvlan and ipvlan"},
		{"x", options{IPAM: &network.IPAM{Driver: "dhcp"}}, 501, "IPAM driver dhcp is not supported"},
	} {
		n.fails(c.code, c.text, errOf(n.NetworkCreate(ctx, c.name, c.with)))
	}
	n.succeeds(http.StatusNoContent, errOf(n.NetworkRemove(ctx, id, moby.NetworkRemoveOptions{})))
	n.fails(404, "network "+id+" not found", errOf(n.NetworkRemove(ctx, id, moby.NetworkRemoveOptions{})))
}

func TestNetworksInUse(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	id := n.overlay("used", moby.NetworkCreateOptions{Labels: map[string]string{"team": "a"}})
	n.overlay("unused", moby.NetworkCreateOptions{Labels: map[string]string{"team": "b"}})
	must(t, errOf(n.NetworkCreate(ctx, "near", moby.NetworkCreateOptions{})))
	s := replicated("web", 0)
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "used"}}
	n.create(s)
	list := func(f moby.Filters) ([]string, error) {
		got, err := n.NetworkList(ctx, moby.NetworkListOptions{Filters: f})
		return namesOf(got.Items, func(s network.Summary) string { return s.Name }), err
	}
	n.lists(list, map[string]string{
		"type=custom": "near unused used", "name=used": "unused used", "name=^used$": "used", "id=" + id[:8]: "used",
		"driver=bridge": "bridge near", "scope=local type=custom": "near", "label=team": "unused used", "label=team=b": "unused",
		"dangling=true": "near unused", "dangling=false type=custom": "used",
	})
	n.fails(400, "invalid type filter: 'own'", errOf(list(filter("type=own"))))
	n.fails(400, "web", errOf(n.NetworkRemove(ctx, "used", moby.NetworkRemoveOptions{})))
	connect := moby.NetworkConnectOptions{Container: "web"}
	n.fails(404, "network no-net not found", errOf(n.NetworkConnect(ctx, "no-net", connect)))
	n.fails(404, "nosuch", errOf(n.NetworkDisconnect(ctx, id, moby.NetworkDisconnectOptions{Container: "nosuch"})))
	for _, c := range [][2]string{{"label=team", "unused"}, {"", "near"}, {"", ""}} {
		got, err := n.NetworkPrune(ctx, moby.NetworkPruneOptions{Filters: filter(c[0])})
		if err != nil || strings.Join(got.Report.NetworksDeleted, " ") != c[1] {
			t.Errorf("prune %q: %v, %v; want %q", c[0], got.Report, err, c[1])
		}
	}
	n.lists(list, map[string]string{"type=custom": "used"})
}
