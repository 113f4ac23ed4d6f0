package checks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// maxClocks bounds the nodes that doctor asks only for their clocks.
const maxClocks = 256

// clocks compares the clocks of the nodes that were asked already, and of the other ready ones. The page leaves those
// out, because it asks every node, which compares itself with the managers.
func (x Nodes) clocks(ctx context.Context, node *doctor.Node, asked nodeList) []doctor.Finding {
	var others nodeList
	gossips := map[string]bool{} // a node that the managers reject is down, though it runs
	for _, p := range x.Gossip().Members {
		gossips[p.Peer.ID] = p.Liveness == spec.PeerAlive
	}
	if a := node.Assignment(); a != nil && node.Full {
		for _, n := range a.Nodes {
			if (n.Status == spec.NodeReady || gossips[n.ID]) && n.ID != node.Self.NodeID && !asked.has(n.ID) {
				others = append(others, nodeReply{id: n.ID, name: n.Name, addr: n.Addr, port: n.ControlPort})
			}
		}
	}
	all := slices.Concat(asked, x.ask(ctx, others[:min(len(others), maxClocks)]))
	out := clockFindings(node.Self.Name, all)
	if rejected := rejectedFindings(all); rejected != nil {
		return append(rejected, slices.DeleteFunc(out, func(f doctor.Finding) bool { return f.Status == "ok" })...)
	}
	answered := len(slices.DeleteFunc(all, func(r nodeReply) bool { return r.err != nil }))
	if known := len(asked) + len(others); answered < known && out[0].Status == "ok" {
		out[0] = doctor.OK(fmt.Sprintf("the clocks of %d of %d nodes were read, and agree", answered+1, known+1))
	}
	return out
}

const rejectedHint = "compare the clocks with 'date -u', and run 'shoal doctor' on those nodes, which names an expired certificate"

// rejectedFindings names the nodes whose clocks can't be read, because a certificate is rejected.
func rejectedFindings(replies nodeList) []doctor.Finding {
	rejected := slices.DeleteFunc(slices.Clone(replies), func(r nodeReply) bool { return !r.rejected() })
	if len(rejected) == 0 {
		return nil
	}
	why := rejected[0].err
	if call, ok := errors.AsType[*url.Error](why); ok {
		why = call.Err
	}
	return []doctor.Finding{doctor.Warn(fmt.Sprintf("this node and %s reject each other's certificates, so a clock is wrong by more than a day, "+
		"or a certificate has expired or is of another CA: %v", rejected, why), rejectedHint)}
}

// clockFindings compares the clocks of nodes with this node's, named self. The clock of most
// nodes is taken for the right one.
func clockFindings(self string, replies []nodeReply) []doctor.Finding {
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
		return []doctor.Finding{doctor.Warn(fmt.Sprintf("the clock of %s is %s behind that of %s", clocks[0].name, gap(clocks[1].ahead-clocks[0].ahead), clocks[1].name)+effect,
			"set the wrong one, for example with 'timedatectl set-ntp true' on that node")}
	}
	right := clocks[len(clocks)/2].ahead
	var out []doctor.Finding
	for _, c := range clocks {
		off := c.ahead - right
		if off.Abs() <= maxClockGap {
			continue
		}
		way := "ahead of"
		if off < 0 {
			way = "behind"
		}
		out = append(out, doctor.Warn(fmt.Sprintf("the clock of %s is %s %s that of most nodes", c.name, gap(off.Abs()), way)+effect,
			fmt.Sprintf("set it, for example with 'timedatectl set-ntp true' on %s", c.name)))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("the nodes' clocks agree")}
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
