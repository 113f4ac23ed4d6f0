package checks

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// managerFindings reports which managers respond. here: this node is one of them. noLeader
// is why no leader responds; nil if one does. silent are nodes that don't respond to gossip.
func managerFindings(here bool, replies []nodeReply, silent []spec.Peer, noLeader error) []doctor.Finding {
	all, up := 0, 0
	if here {
		all, up = 1, 1
	}
	var down, blocked, rejected nodeList
	ports := map[string]bool{}
	for _, r := range replies {
		if !r.manager {
			continue
		}
		all++
		switch {
		case r.err == nil:
			up++
		case r.rejected():
			rejected = append(rejected, r)
		case !r.stopped() && !slices.ContainsFunc(silent, func(p spec.Peer) bool { return p.ID == r.id }):
			blocked = append(blocked, r)
			ports[fmt.Sprintf("%d/tcp", r.port)] = true
		default:
			down = append(down, r)
		}
	}
	need := all/2 + 1
	const nothing = "nothing can be changed (running tasks, virtual IPs and names continue)"
	var out []doctor.Finding
	if len(blocked) > 0 {
		status, effect := "warn", ""
		if noLeader != nil {
			status, effect = "error", ", so "+nothing
		}
		open := strings.Join(slices.Sorted(maps.Keys(ports)), " and ")
		out = append(out, doctor.Finding{Status: status, Message: fmt.Sprintf("this node can't connect to %s of %s, whose agent runs: a firewall probably drops it%s", open, blocked, effect), Hint: "open " + open + " only to the nodes' addresses, in the firewalls of that node and of the network"}.
			Because(cause.ManagersBlocked, cause.Nodes, blocked.names(), cause.Port, strconv.Itoa(blocked[0].port)))
	}
	switch {
	case noLeader != nil && len(rejected) > 0 && up+len(rejected) >= need:
		out = append(out, doctor.Error(fmt.Sprintf("no leader accepts this node, because it and %s reject each other's certificates", rejected),
			rejectedHint).Because(cause.Other, cause.Nodes, rejected.names()))
	case noLeader != nil && up < need && len(down) > 0:
		out = append(out, doctor.Error(fmt.Sprintf("no quorum, so %s; %d of %d managers down: %s", nothing, len(down), all, down),
			down.unlessStopped("; if these machines are lost for good, run 'shoal init --force-new-cluster' on a manager that is left")).
			Because(cause.NoQuorum, cause.Nodes, down.names()))
	case noLeader != nil && out == nil:
		out = append(out, doctor.Error("the managers have no leader, so "+nothing+": "+doctor.OneLine(noLeader.Error()),
			"wait a few seconds, then restart the managers' agents with 'systemctl restart shoal' (tasks continue)"))
	case len(down) > 0:
		rest := "if another one fails, nothing can be changed"
		if spare := up + len(blocked) - need; spare > 0 {
			rest = fmt.Sprintf("the cluster tolerates the loss of %d more", spare)
		}
		out = append(out, doctor.Warn(fmt.Sprintf("%d of %d managers down: %s; %s", len(down), all, down, rest),
			down.unlessStopped(", or replace a lost manager: 'shoal node rm --force', then 'shoal join'")).
			Because(cause.ManagersDown, cause.Nodes, down.names()))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("the leader responds")}
	}
	return out
}

// unlessStopped returns the advice to start the agents. It adds what to do about lost machines, unless all respond.
func (l nodeList) unlessStopped(lost string) string {
	if slices.ContainsFunc(l, func(r nodeReply) bool { return !r.stopped() }) {
		return startAgent + lost
	}
	return startAgent
}
