package checks

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// gossipFindings explains why nodes don't respond to gossip: their agents don't run, the
// machines are down, or a firewall drops it. others is the number of all other nodes.
func gossipFindings(self string, silent []spec.Peer, replies []nodeReply, others, gossipPort int) []doctor.Finding {
	ports := fmt.Sprintf("%d/tcp and %d/udp", gossipPort, gossipPort)
	var blocked, stopped, gone nodeList
	for _, p := range silent {
		r := nodeReply{name: p.Name, addr: p.Addr, err: context.DeadlineExceeded}
		if i := slices.IndexFunc(replies, func(r nodeReply) bool { return r.id == p.ID }); i >= 0 {
			r = replies[i]
		}
		switch {
		case r.err == nil:
			blocked = append(blocked, r)
		case r.rejected(): // the check of the clocks names it
		case r.stopped():
			stopped = append(stopped, r)
		default:
			gone = append(gone, r)
		}
	}
	const effect = ", so tasks there get no new connections, and are replaced on other nodes"
	var out []doctor.Finding
	if len(gone) == others && others > 1 {
		return append(out, doctor.Error(fmt.Sprintf("none of the %d other nodes responds: this node's network fails, or all others are down", others),
			"start the other machines, or check this node's link with 'ip addr' and 'ping', and its firewall with 'nft list ruleset'; "+
				"if the managers have other addresses now, run 'shoal join --rejoin' with one of them").
			Because(cause.Alone))
	}
	if len(blocked) > 0 {
		out = append(out, doctor.Warn(fmt.Sprintf("a firewall probably drops gossip between %s and %s, so they send each other no new connections if other nodes have replicas", self, blocked),
			fmt.Sprintf("open %s only between the nodes, in both directions, in the firewalls of both nodes and of the network", ports)).
			Because(cause.GossipBlocked, cause.Nodes, blocked.names(), cause.Port, strconv.Itoa(gossipPort)))
	}
	if len(stopped) > 0 {
		out = append(out, doctor.Warn("the agent doesn't run on "+stopped.String()+effect, startAgent).
			Because(cause.AgentsStopped, cause.Nodes, stopped.names()))
	}
	if len(gone) > 0 {
		out = append(out, doctor.Warn("no response from "+gone.String()+effect,
			"check that the machine is up and its agent runs; if so, open the control port (2377/tcp) and "+ports+" only between the nodes").
			Because(cause.NodesSilent, cause.Nodes, gone.names(), cause.Port, "2377"))
	}
	return out
}
