package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/spec"
)

// nodeReply is what a node's agent answered when doctor asked it.
type nodeReply struct {
	id, name string
	addr     netip.Addr
	port     int // its control port
	manager  bool
	err      error         // why there is no answer; nil: the agent works
	ahead    time.Duration // its clock, compared with this node's
}

const (
	replyWait = 2 * time.Second
	// maxAsked bounds the nodes that doctor asks in a large cluster. Managers come first.
	maxAsked = 32
	// maxClockGap is the difference between clocks that doctor reports. NTP keeps clocks
	// within milliseconds, and HTTP dates have whole seconds.
	maxClockGap = 10 * time.Second
)

// askNodes asks the managers, and the nodes that don't respond to gossip, for a sign of
// life on their control ports.
func (m *member) askNodes(ctx context.Context, silent []spec.Peer) []nodeReply {
	at := map[string]string{}
	var out []nodeReply
	add := func(id, name string, addr netip.Addr, port int, manager bool) {
		if _, ok := at[id]; !ok && id != m.ident.NodeID && len(out) < maxAsked {
			at[id] = net.JoinHostPort(addr.String(), strconv.Itoa(port))
			out = append(out, nodeReply{id: id, name: name, addr: addr, port: port, manager: manager})
		}
	}
	a := m.assignment()
	if a != nil {
		for _, n := range a.Nodes {
			if n.Role == spec.RoleManager {
				add(n.ID, n.Name, n.Addr, n.ControlPort, true)
			}
		}
	}
	for _, p := range silent {
		add(p.ID, p.Name, p.Addr, p.ControlPort, false)
	}
	c := m.peer.NodesBy(func(id string) (string, error) { return at[id], nil })
	defer c.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, replyWait)
	defer cancel()
	var wg sync.WaitGroup
	for i := range out {
		wg.Go(func() { out[i].ahead, out[i].err = askClock(ctx, c, "http://"+out[i].id+peer.LeaderPath) })
	}
	wg.Wait()
	return out
}

// askClock sends a request, and returns how far the server's clock is ahead of this node's.
func askClock(ctx context.Context, c *http.Client, url string) (time.Duration, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	sent := time.Now()
	resp, err := c.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	date, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return 0, nil // it responds, and says nothing about its clock
	}
	// The answer was written at some time in between, in the second that it names.
	took := time.Since(sent)
	ahead := date.Add(time.Second / 2).Sub(sent.Add(took / 2))
	if ahead.Abs() < took {
		return 0, nil
	}
	return ahead, nil
}

// clockFindings compares the clocks of nodes with this node's, named self. The clock of most
// nodes is taken for the right one.
func clockFindings(self string, replies []nodeReply) []finding {
	type clock struct {
		name  string
		ahead time.Duration
	}
	clocks := []clock{{self, 0}}
	for _, r := range replies {
		if r.err == nil {
			clocks = append(clocks, clock{r.name, r.ahead})
		}
	}
	slices.SortStableFunc(clocks, func(a, b clock) int { return cmp.Compare(a.ahead, b.ahead) })
	const effect = ", so times in logs and lists are wrong, and from a day on certificates are rejected"
	if n := len(clocks); n == 2 && clocks[1].ahead-clocks[0].ahead > maxClockGap {
		return []finding{{"warn", fmt.Sprintf("the clock of %s is %s behind that of %s", clocks[0].name, gap(clocks[1].ahead-clocks[0].ahead), clocks[1].name) + effect,
			"set the wrong one, for example with 'timedatectl set-ntp true' on that node"}}
	}
	right := clocks[len(clocks)/2].ahead
	var out []finding
	for _, c := range clocks {
		off := c.ahead - right
		if off.Abs() <= maxClockGap {
			continue
		}
		way := "ahead of"
		if off < 0 {
			way = "behind"
		}
		out = append(out, finding{"warn", fmt.Sprintf("the clock of %s is %s %s that of most nodes", c.name, gap(off.Abs()), way) + effect,
			fmt.Sprintf("set it, for example with 'timedatectl set-ntp true' on %s", c.name)})
	}
	if out == nil {
		out = []finding{{"ok", "the nodes' clocks agree", ""}}
	}
	return out
}

// gap is a difference between clocks, for people: HTTP dates have no smaller parts.
func gap(d time.Duration) string {
	if d >= 10*time.Minute {
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
	return d.Round(time.Second).String()
}

// where names a node and its address.
func (r nodeReply) where() string { return fmt.Sprintf("%s (%s)", r.name, r.addr) }

// stopped tells whether the machine responds and its agent doesn't run.
func (r nodeReply) stopped() bool { return errors.Is(r.err, unix.ECONNREFUSED) }

const startAgent = "start the agent there with 'systemctl start shoal'"

// managerFindings reports which managers respond. here: this node is one of them. noLeader
// is why no leader responds; nil if one does. silent are nodes that don't respond to gossip.
func managerFindings(here bool, replies []nodeReply, silent []spec.Peer, noLeader error) []finding {
	all, up := 0, 0
	if here {
		all, up = 1, 1
	}
	var down, blocked []string
	ports := map[string]bool{}
	for _, r := range replies {
		if !r.manager {
			continue
		}
		all++
		switch {
		case r.err == nil:
			up++
		case !r.stopped() && !slices.ContainsFunc(silent, func(p spec.Peer) bool { return p.ID == r.id }):
			blocked = append(blocked, r.where())
			ports[fmt.Sprintf("%d/tcp", r.port)] = true
		default:
			down = append(down, r.where())
		}
	}
	need := all/2 + 1
	const nothing = "nothing can be changed (running tasks, virtual IPs and names continue)"
	var out []finding
	if len(blocked) > 0 {
		status, effect := "warn", ""
		if noLeader != nil {
			status, effect = "error", ", so "+nothing
		}
		open := strings.Join(slices.Sorted(maps.Keys(ports)), " and ")
		out = append(out, finding{status, fmt.Sprintf("this node can't connect to %s of %s, whose agent runs: a firewall probably drops it%s", open, strings.Join(blocked, ", "), effect),
			"open " + open + " only to the nodes' addresses, in the firewalls of that node and of the network"})
	}
	names := strings.Join(down, ", ")
	switch {
	case noLeader != nil && up < need && len(down) > 0:
		out = append(out, finding{"error", fmt.Sprintf("no quorum, so %s; %d of %d managers down: %s", nothing, len(down), all, names),
			startAgent + "; if these machines are lost for good, run 'shoal init --force-new-cluster' on a manager that is left"})
	case noLeader != nil && out == nil:
		out = append(out, finding{"error", "the managers have no leader, so " + nothing + ": " + oneLine(noLeader.Error()),
			"wait a few seconds, then restart the managers' agents with 'systemctl restart shoal' (tasks continue)"})
	case len(down) > 0:
		rest := "if another one fails, nothing can be changed"
		if spare := up + len(blocked) - need; spare > 0 {
			rest = fmt.Sprintf("the cluster tolerates the loss of %d more", spare)
		}
		out = append(out, finding{"warn", fmt.Sprintf("%d of %d managers down: %s; %s", len(down), all, names, rest),
			startAgent + ", or replace a lost manager: 'shoal node rm --force', then 'shoal join'"})
	}
	if out == nil {
		out = []finding{{"ok", "the leader responds", ""}}
	}
	return out
}

// gossipFindings explains why nodes don't respond to gossip: their agents don't run, the
// machines are down, or a firewall drops it. others is the number of all other nodes.
func gossipFindings(self string, silent []spec.Peer, replies []nodeReply, others, gossipPort int) []finding {
	ports := fmt.Sprintf("%d/tcp and %d/udp", gossipPort, gossipPort)
	var blocked, stopped, gone []string
	for _, p := range silent {
		r := nodeReply{name: p.Name, addr: p.Addr, err: context.DeadlineExceeded}
		if i := slices.IndexFunc(replies, func(r nodeReply) bool { return r.id == p.ID }); i >= 0 {
			r = replies[i]
		}
		switch {
		case r.err == nil:
			blocked = append(blocked, r.where())
		case r.stopped():
			stopped = append(stopped, r.where())
		default:
			gone = append(gone, r.where())
		}
	}
	const effect = ", so tasks there get no new connections, and are replaced on other nodes"
	var out []finding
	if len(gone) == others && others > 1 {
		return append(out, finding{"error", fmt.Sprintf("none of the %d other nodes responds: this node's network fails, or all others are down", others),
			"start the other machines, or check this node's link with 'ip addr' and 'ping', and its firewall with 'nft list ruleset'"})
	}
	if len(blocked) > 0 {
		out = append(out, finding{"warn", fmt.Sprintf("a firewall probably drops gossip between %s and %s, so they send each other no new connections if other nodes have replicas", self, strings.Join(blocked, ", ")),
			fmt.Sprintf("open %s only between the nodes, in both directions, in the firewalls of both nodes and of the network", ports)})
	}
	if len(stopped) > 0 {
		out = append(out, finding{"warn", "the agent doesn't run on " + strings.Join(stopped, ", ") + effect, startAgent})
	}
	if len(gone) > 0 {
		out = append(out, finding{"warn", "no response from " + strings.Join(gone, ", ") + effect,
			"check that the machine is up and its agent runs; if so, open the control port (2377/tcp) and " + ports + " only between the nodes"})
	}
	return out
}

// doctorNodes checks the managers, gossip and the clocks. noLeader is why no leader
// responds; nil if one does.
func (m *member) doctorNodes(ctx context.Context, noLeader error, check checkFunc) {
	snap := m.g.Snapshot()
	var silent []spec.Peer
	others := 0
	for _, p := range snap.Members {
		if p.Peer.ID == m.ident.NodeID {
			continue
		}
		if others++; p.Liveness != spec.PeerAlive {
			silent = append(silent, p.Peer)
		}
	}
	replies := m.askNodes(ctx, silent)
	report(check, "managers", managerFindings(m.role() == spec.RoleManager, replies, silent, noLeader))
	report(check, "clock", clockFindings(m.name(), replies))
	switch fs := gossipFindings(m.name(), silent, replies, others, m.ident.GossipPort); {
	case len(fs) > 0:
		report(check, "gossip", fs)
	case !snap.Synced:
		check("gossip", "warn", "no other node has responded yet", fmt.Sprintf("wait a few seconds, then open %d/tcp and %d/udp only between the nodes", m.ident.GossipPort, m.ident.GossipPort))
	case m.assignment().IsLarge():
		check("gossip", "ok", fmt.Sprintf("large cluster: %d partners, %d endpoints", others, len(snap.Endpoints)), "")
	default:
		check("gossip", "ok", fmt.Sprintf("%d nodes, %d endpoints", len(snap.Members), len(snap.Endpoints)), "")
	}
}
