package checks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Nodes checks the managers, the nodes' clocks and gossip.
type Nodes struct {
	Gossip func() *gossip.Snapshot
	// Client returns a client that calls nodes by their IDs, at the addresses that addr returns.
	Client func(addr func(id string) (string, error)) *http.Client
}

// Check asks the managers and the silent nodes for a sign of life, and reports the results.
func (x Nodes) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	noLeader := n.Cluster().NoLeader
	snap := x.Gossip()
	var silent []spec.Peer
	others := 0
	for _, p := range snap.Members {
		if p.Peer.ID == n.Self.NodeID {
			continue
		}
		if others++; p.Liveness != spec.PeerAlive {
			silent = append(silent, p.Peer)
		}
	}
	replies := x.askNodes(ctx, n, silent)
	r.Add("managers", managerFindings(n.Self.Role == spec.RoleManager, replies, silent, noLeader)...)
	r.Add("clock", x.clocks(ctx, n, replies)...)
	switch fs := gossipFindings(n.Self.Name, silent, replies, others, n.Self.GossipPort); {
	case len(fs) > 0:
		r.Add("gossip", fs...)
	case !snap.Synced:
		r.Add("gossip", doctor.Warn("no other node has responded yet", fmt.Sprintf("wait a few seconds, then open %d/tcp and %d/udp only between the nodes", n.Self.GossipPort, n.Self.GossipPort)).
			Because(cause.NodesSilent, cause.Port, strconv.Itoa(n.Self.GossipPort)))
	case n.Assignment().IsLarge():
		r.Add("gossip", doctor.OK(fmt.Sprintf("large cluster: %d partners, %d endpoints", others, len(snap.AllEndpoints().All()))))
	default:
		r.Add("gossip", doctor.OK(fmt.Sprintf("%d nodes, %d endpoints", len(snap.Members), len(snap.AllEndpoints().All()))))
	}
}

// nodeReply is what a node's agent answered when doctor asked it.
type nodeReply struct {
	id, name string
	addr     netip.Addr
	port     int // its control port
	manager  bool
	err      error         // why there is no answer; nil: the agent works
	ahead    time.Duration // its clock, compared with this node's
}

// nodeList has the nodes that a finding is about.
type nodeList []nodeReply

// String names the nodes and their addresses.
func (l nodeList) String() string {
	var out []string
	for _, r := range l {
		out = append(out, fmt.Sprintf("%s (%s)", r.name, r.addr))
	}
	return strings.Join(out, ", ")
}

// names returns the nodes as an argument of a cause.
func (l nodeList) names() string {
	var out []string
	for _, r := range l {
		out = append(out, r.name)
	}
	return cause.List(out...)
}

func (l nodeList) has(id string) bool {
	return slices.ContainsFunc(l, func(r nodeReply) bool { return r.id == id })
}

// stopped tells whether the machine responds and its agent doesn't run.
func (r nodeReply) stopped() bool { return errors.Is(r.err, unix.ECONNREFUSED) }

// rejected reports whether the node's port is open, and the connection has failed over a certificate's time. A node that
// rejects this one's certificate ends the connection right after the handshake, and its reason may get lost.
func (r nodeReply) rejected() bool {
	if _, ok := errors.AsType[*peer.HandshakeError](r.err); ok {
		return errors.Is(r.err, peer.ErrNotNow)
	}
	if op, ok := errors.AsType[*net.OpError](r.err); ok && op.Op == "dial" {
		return false
	}
	call, sent := errors.AsType[*url.Error](r.err)
	return sent && !call.Timeout() && !errors.Is(r.err, context.Canceled) && !errors.Is(r.err, io.EOF)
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
func (x Nodes) askNodes(ctx context.Context, node *doctor.Node, silent []spec.Peer) []nodeReply {
	var out nodeList
	add := func(id, name string, addr netip.Addr, port int, manager bool) {
		if !out.has(id) && id != node.Self.NodeID && len(out) < maxAsked {
			out = append(out, nodeReply{id: id, name: name, addr: addr, port: port, manager: manager})
		}
	}
	a := node.Assignment()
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
	return x.ask(ctx, out)
}

// ask fills in the answers of some nodes.
func (x Nodes) ask(ctx context.Context, out nodeList) nodeList {
	at := map[string]string{}
	for _, r := range out {
		at[r.id] = net.JoinHostPort(r.addr.String(), strconv.Itoa(r.port))
	}
	c := x.Client(func(id string) (string, error) { return at[id], nil })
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

const startAgent = "start the agent there with 'systemctl start shoal'"
