package play

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
	"github.com/shoalnet/shoal/spec"
)

// This file checks routes, floating addresses, networks and the cluster's settings (promises 3 and 9).

// reach is the part of a state that says how services are reached.
type reach struct {
	holders map[string][]string     // the running machines that have each floating address
	proxies map[string]wire.Update  // by running node; empty in a lab
	lan     map[string][]netip.Addr // of the tasks of each running node; empty in a lab

	cluster   *shoalv1.ShowClusterResponse
	networks  map[string]*shoalv1.Network // by name, as are the addresses
	addresses map[string]*shoalv1.Address
}

func (p *Player) lookAtReach(ctx context.Context, s *state) (err error) {
	c := p.desk().API
	cluster, err1 := c.Control.ShowCluster(ctx, &shoalv1.ShowClusterRequest{})
	networks, _, err2 := c.Networks(ctx)
	addresses, err3 := c.Addresses(ctx)
	if err := cmp.Or(err1, err2, err3); err != nil {
		return err
	}
	s.reach = reach{
		holders: map[string][]string{}, proxies: map[string]wire.Update{}, lan: map[string][]netip.Addr{},
		cluster: cluster, networks: map[string]*shoalv1.Network{}, addresses: map[string]*shoalv1.Address{},
	}
	for _, n := range networks {
		s.networks[n.Name] = n
	}
	for _, a := range addresses {
		s.addresses[a.Name] = a
		if s.holders[a.Name], err = p.holdersOf(a); err != nil {
			return err
		}
	}
	for _, n := range p.world.Nodes {
		if m, ok := n.Machine.(*sim.Machine); ok && n.Name != p.off {
			s.proxies[n.Name], s.lan[n.Name] = m.Proxy(), m.TasksOnLAN()
		}
	}
	return nil
}

// holdersOf returns the running machines that have a floating address.
func (p *Player) holdersOf(a *shoalv1.Address) (holders []string, _ error) {
	for _, n := range p.world.Nodes {
		if a == nil || n.Name == p.off {
			continue
		}
		has, err := n.Has(netip.MustParseAddr(a.Addrs[0]))
		if err != nil {
			return nil, err
		}
		if has {
			holders = append(holders, n.Name)
		}
	}
	return holders, nil
}

func (r reach) lines() (lines []string) {
	for name := range r.addresses {
		lines = append(lines, fmt.Sprint("address ", name, " on ", r.holders[name]))
	}
	for name, n := range r.networks {
		lines = append(lines, fmt.Sprint("network ", name, " encrypted=", n.Encrypted, " ", n.Encrypting, n.GetDecrypting()))
	}
	return lines
}

// settings describes what only commands change of networks, floating addresses and the cluster.
func (r reach) settings() string {
	all := []any{r.cluster.GetAutolock(), r.cluster.GetSettings().GetTaskHistory(), endsEncrypted(r.cluster.GetCluster().GetEncrypt(), r.cluster)}
	for _, name := range slices.Sorted(maps.Keys(r.networks)) {
		all = append(all, name, endsEncrypted(r.networks[name].GetEncrypted(), r.networks[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(r.addresses)) {
		all = append(all, name, r.addresses[name].Constraints, r.addresses[name].Moves)
	}
	return strings.TrimSpace(fmt.Sprintln(all...))
}

// onLAN reports whether the network with an ID is on the LAN.
func (r reach) onLAN(id string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.networks)), func(n *shoalv1.Network) bool {
		return n.Id == id && n.Driver == spec.DriverMacvlan
	})
}

// converting is a network or the cluster.
type converting interface {
	GetEncrypting() string
	GetDecrypting() string
}

// hasSteps reports whether a network or the cluster is turning encryption on or off.
func hasSteps(c converting) bool { return c.GetEncrypting() != "" || c.GetDecrypting() != "" }

// endsEncrypted reports whether a network or the cluster is encrypted once its steps have ended.
func endsEncrypted(now bool, c converting) bool {
	return c.GetDecrypting() == "" && (now || c.GetEncrypting() != "")
}

// encrypting returns what is turning encryption on or off: networks, and the cluster.
func (r reach) encrypting() (names []string) {
	for name, n := range r.networks {
		if hasSteps(n) {
			names = append(names, name)
		}
	}
	if hasSteps(r.cluster) {
		names = append(names, "cluster")
	}
	return names
}

// encrypts reports whether the step's command may wait for encryption.
func (t *turn) encrypts() bool {
	return t.action == "net update" || t.action == "stack deploy" || t.Flag("encrypt") != ""
}

// mayHold reports whether a node can hold a floating address.
func (s *state) mayHold(node string, a *shoalv1.Address) bool {
	return node != s.off && s.nodes[node] != nil && s.nodes[node].Availability != "drain" && meets(node, a.Constraints)
}

func (t *turn) checkReach() {
	for name, a := range t.now.addresses {
		holders, may := t.now.holders[name], func(node string) bool { return t.now.mayHold(node, a) }
		if len(holders) > 1 || len(where(holders, may)) < len(holders) || len(holders) == 0 && t.now.anyNode(may) {
			t.report("9/holders", name, nil, "it is on %v: %v", holders, a.Status)
		} else if listed := a.GetStatus().GetHolders(); !slices.Equal(listed, holders) {
			t.report("9/holder-listed", name, nil, "it is on %v, and listed on %v", holders, listed)
		}
	}
	for name, a := range t.before.addresses {
		if holders, _ := t.holdersOf(a); t.now.addresses[name] == nil && len(holders) > 0 {
			t.report("9/holders", name, nil, "it was removed, and is on %v", holders)
		}
	}
	for node, proxy := range t.now.proxies {
		t.checkProxy(node, proxy)
		t.checkGuards(node, proxy)
	}
	t.checkEncryption()
}

// checkEncryption checks that a change of encryption ends while all nodes are on, and that only a command for that turns it off.
func (t *turn) checkEncryption() {
	for _, name := range t.now.encrypting() {
		if !t.now.absent() {
			t.report("3/encryption-hangs", name, nil, "%s %s", t.now.networks[name].GetEncryptingWaits(), t.now.cluster.EncryptingWaits)
		}
	}
	all := t.now.cluster.GetCluster().GetEncrypt() && !hasSteps(t.now.cluster)
	for name, n := range t.now.networks {
		was := t.before.networks[name]
		_, own := was.GetOptions()[spec.OptEncrypted]
		withCluster := t.Has("--encrypt=false") && !own
		turnedOff := was.GetDecrypting() != "" || t.Has("--opt=encrypted=false") || withCluster
		stays := was.GetEncrypted() && was.GetId() == n.GetId() && !turnedOff
		if must := stays || all && n.GetDriver() == spec.DriverOverlay; must && !n.GetEncrypted() {
			t.report("3/unencrypted", name, nil, "the network or the cluster was encrypted")
		}
	}
}

// checkProxy checks that a node's proxy has the routes of all services, each with exactly the healthy replicas.
func (t *turn) checkProxy(node string, proxy wire.Update) {
	var got, want []string
	for _, r := range proxy.Routes {
		if !isClosed(r) {
			got = append(got, fmt.Sprint(r.Name(), " ", r.Service))
		}
	}
	for name, v := range t.now.services {
		for _, r := range v.Spec.Routes {
			want = append(want, fmt.Sprint(routeName(r), " ", v.Id))
			if !r.Http && proxy.Certificates[r.Host] == nil {
				t.report("9/certificate", name, nil, "the proxy of %s has none for %s", node, r.Host)
			}
		}
		s := proxy.Services[v.Id]
		if s == nil || len(v.Spec.Routes) == 0 || t.undecided(v) {
			continue
		}
		serving := where(s.Replicas, func(r wire.Replica) bool { return !r.Draining })
		missing := slices.ContainsFunc(v.healthy(), func(p program) bool {
			return !slices.ContainsFunc(serving, func(r wire.Replica) bool { return r.Task == p.task })
		})
		if missing || len(serving) != len(v.healthy())+len(t.serversUp(v)) {
			t.report("9/route-targets", name, nil, "the proxy of %s has %+v, and %v are healthy", node, serving, v.healthy())
		}
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.report("9/routes", node, nil, "its proxy has %q, want %q", got, want)
	}
}

func routeName(r *shoalv1.Route) string {
	return wire.Route{Host: r.Host, Path: r.Path, HTTP: r.Http}.Name()
}

// hasRoute reports whether a service has a route, which is written as in --route.
func (v service) hasRoute(text string) bool {
	return slices.ContainsFunc(v.GetSpec().GetRoutes(), func(r *shoalv1.Route) bool {
		return strings.HasPrefix(text, fmt.Sprint(routeName(r), ":", r.Port))
	})
}

// checkReachDone is checkDone for the commands of this file.
func (t *turn) checkReachDone() {
	switch t.action {
	case "address create", "address rm":
		t.want(t.args[0], "exists", t.now.addresses[t.args[0]] != nil, t.action == "address create")
	case "address update":
		t.want(t.args[0], "constraint", slices.Contains(t.now.addresses[t.args[0]].GetConstraints(), t.Flag("constraint-add")), true)
	case "address move": // a busy holder can lose the address again
		t.want(t.args[0], "moved", slices.Contains(slices.Concat(t.holders, t.now.holders[t.args[0]]), t.args[1]), true)
	case "net create", "net rm":
		t.want(t.args[0], "exists", t.now.networks[t.args[0]] != nil, t.action == "net create")
	case "net update":
		n := t.now.networks[t.args[0]]
		t.want(t.args[0], "encrypted", endsEncrypted(n.GetEncrypted(), n), !t.Has("--opt=encrypted=false"))
	case "cluster update":
		c := t.now.cluster
		for flag, got := range map[string]any{
			"autolock": c.GetAutolock(), "task-history-limit": c.GetSettings().GetTaskHistory(),
			"encrypt": endsEncrypted(c.GetCluster().GetEncrypt(), c),
		} {
			if want := t.Flag(flag); want != "" {
				t.want("cluster", flag, got, want)
			}
		}
	}
	for node, proxy := range t.now.proxies {
		switch {
		case t.action == "route config" && len(proxy.Routes) > 0:
			t.want(node, "access-log", proxy.Settings.AccessLog, t.Flag("access-log"))
		case t.action == "route renew":
			was, is := t.before.proxies[node].Certificates[t.args[0]], proxy.Certificates[t.args[0]]
			t.want(node, "renewed", is != nil && (was == nil || !bytes.Equal(was.Chain, is.Chain)), true)
		}
	}
}

// checkReachFlags is checkFlags for routes, networks, addresses and backends.
func (t *turn) checkReachFlags(name string, is service) {
	sp := is.GetSpec()
	joined := func(network string) bool {
		return slices.ContainsFunc(sp.GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return a.Network == t.now.networks[network].GetId() })
	}
	for flag, has := range map[string]func(string) bool{
		"route-add": is.hasRoute,
		"route-rm": func(text string) bool {
			return slices.ContainsFunc(sp.GetRoutes(), func(r *shoalv1.Route) bool { return r.Host+r.Path == text })
		},
		"network-add": joined, "network-rm": joined,
		"backend-add": func(text string) bool { return slices.Contains(sp.GetBackends(), text) },
		"backend-rm":  func(text string) bool { return slices.Contains(sp.GetBackends(), text) },
		"egress":      func(text string) bool { return sp.GetEgress() == text },
		"ip=lan":      func(text string) bool { return slices.Contains(is.chosen(), text) },
	} {
		if value := t.Flag(flag); value != "" {
			t.want(name, flag, has(value), !strings.HasSuffix(flag, "-rm"))
		}
	}
}
