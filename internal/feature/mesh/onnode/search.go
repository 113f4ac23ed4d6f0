package onnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// lostAfter is how long no manager must have answered before a node asks for the list outside of the mesh.
	lostAfter   = 3 * time.Second
	searchPause = 2 * time.Second // and pausePerNode for each node
	// pausePerNode spreads the calls of a large cluster that has no leader.
	pausePerNode = 20 * time.Millisecond
	askTime      = 10 * time.Second
	askedAtOnce  = 4
	maxRoster    = 32 << 20 // bytes
	maxSeeds     = 4
	// joinTime is how long a new node may take to reach a manager through the mesh.
	joinTime = 20 * time.Second
	askAgain = 500 * time.Millisecond // the first pause between its requests for the list
)

var errRemoved = errors.New("a manager says that this node was removed from the cluster")

// ServeHTTP lists the nodes, unless the caller has the same list. It also answers RunsElsewhere.
func (n *Node) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	a := n.cfg.Assignment()
	if a.Known() && req.URL.Query().Has(twinQuery) {
		n.serveTwin(w, req, a.Nodes)
		return
	}
	if !a.Known() || req.URL.Query().Get("sum") == sumOf(a.Nodes) {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	r := roster{Index: a.Index}
	for i := range a.Nodes {
		x := &a.Nodes[i]
		r.Nodes = append(r.Nodes, spec.Node{ID: x.ID, Name: x.Name, Number: x.Number, Role: x.Role, Status: x.Status, Version: x.Version,
			Addr: x.Addr, ListenAddr: x.ListenAddr, DataPathAddr: x.DataPathAddr, ControlPort: x.ControlPort, Mesh: x.Mesh})
	}
	_ = json.NewEncoder(w).Encode(r) // the caller asks again
}

func sumOf(nodes []spec.Node) string { return strconv.FormatUint(state.NodesSum(nodes), 10) }

// search asks for the list of nodes while no manager answers through the mesh. The node may have been off for so long that
// the relays or the managers are others. Or it was removed, and no node takes its packets.
func (n *Node) search(ctx context.Context) {
	for pause := sleep.UntilBeat(time.Second); sleep.For(ctx, pause); {
		id, r := n.cfg.Self.Get(), n.roster()
		if pause = sleep.UntilBeat(time.Second); n.cfg.Silence() < lostAfter && len(r.Nodes) > 0 {
			continue
		}
		pause = searchPause + rand.N(time.Duration(len(r.Nodes)+1)*pausePerNode)
		var hosts []string
		for _, at := range slices.Concat(r.relays(id.NodeID, len(r.Nodes)), id.Outer.Relays) {
			hosts = append(hosts, at.String())
		}
		hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
		rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
		var wg sync.WaitGroup
		for _, host := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(id.Outer.Seeds, hosts[:min(len(hosts), askedAtOnce)])))) {
			wg.Go(func() {
				if err := n.ask(ctx, host); errors.Is(err, errRemoved) {
					n.cfg.Evicted(err.Error())
				}
			})
		}
		wg.Wait()
	}
}

// ask takes the list of nodes from the manager that answers at a host.
func (n *Node) ask(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	var r roster
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		r.found, _ = netip.ParseAddrPort(c.Conn.RemoteAddr().String()) // else it stays invalid
	}})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+host+peer.MeshPath+"?sum="+sumOf(n.roster().Nodes), nil)
	if err != nil {
		return err
	}
	client := n.cfg.Client()
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch {
	case resp.Header.Get(peer.RemovedHeader) != "":
		return errRemoved
	case resp.StatusCode == http.StatusOK:
		err = json.NewDecoder(io.LimitReader(resp.Body, maxRoster)).Decode(&r)
	case resp.StatusCode != http.StatusNoContent:
		err = fmt.Errorf("it answers %s", resp.Status)
	}
	if err == nil {
		n.learn(r)
	}
	return err
}

// Ask takes the list of nodes from a host that a user has named, and remembers the host.
func (n *Node) Ask(ctx context.Context, host string) error {
	if err := n.ask(ctx, host); err != nil {
		return fmt.Errorf("no manager of this node's cluster answers at %s: %w", host, err)
	}
	n.remember(host)
	return nil
}

func (n *Node) remember(host string) {
	n.cfg.Self.Update(func(id *identity.Identity) {
		others := slices.DeleteFunc(slices.Clone(id.Outer.Seeds), func(s string) bool { return s == host })
		id.Outer.Seeds = append([]string{host}, others[:min(len(others), maxSeeds-1)]...)
	})
}

// keepAsking follows a host's list of nodes until ctx ends. A manager that has just entered the mesh answers a join
// before it has reported its own key and addresses.
func (n *Node) keepAsking(ctx context.Context, host string) {
	for pause := askAgain; sleep.For(ctx, pause); pause = min(2*pause, searchPause) {
		if n.ask(ctx, host) == nil {
			_ = n.sync() // the next round tries again
		}
	}
}

// Join returns when a new node reaches a manager through the mesh. host is where it has asked to join.
func (n *Node) Join(ctx context.Context, host string, answer *shoalv1.JoinNodeResponse) error {
	var r roster
	var managers []string
	for _, info := range slices.Concat(answer.GetManagers(), answer.GetRelays()) {
		x, err := api.ToNode(info)
		if err != nil || x.ID == answer.GetNode().GetId() || slices.ContainsFunc(r.Nodes, func(o spec.Node) bool { return o.ID == x.ID }) {
			continue
		}
		if r.Nodes = append(r.Nodes, x); x.Role == spec.RoleManager && x.Status == spec.NodeReady {
			managers = append(managers, netip.AddrPortFrom(spec.MeshAddr(x.Number), uint16(x.ControlPort)).String())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, joinTime)
	defer cancel()
	n.learn(r)
	_ = n.ask(ctx, host) // it adds the other nodes, and the address of the host
	n.remember(host)
	if err := n.sync(); err != nil {
		return err
	}
	var asking sync.WaitGroup
	defer func() { cancel(); asking.Wait() }()
	asking.Go(func() { n.keepAsking(ctx, host) })
	reached := make(chan bool, len(managers))
	for _, addr := range managers {
		go func() { reached <- answers(ctx, addr) }() // ends with ctx
	}
	for range managers {
		if <-reached {
			return nil
		}
	}
	_, port, _ := net.SplitHostPort(host)
	return fmt.Errorf("this node doesn't reach a manager through the mesh: open ports %[1]s/udp and %[1]s/tcp at %[2]s, "+
		"and let the nodes' firewalls accept what comes from device %[3]s. Its sources are in %[4]s, which lists of bogons drop",
		port, host, device, spec.MeshPrefix)
}
