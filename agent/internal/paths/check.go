package paths

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/agent/internal/doctor"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/cause"
	"github.com/shoalnet/shoal/internal/findings"
)

// CheckOwn reports the blocked paths between this node and others. It includes those that the others have told
// the managers of, because this node may have no reason to probe them.
func (w *Watcher) CheckOwn(_ context.Context, node *doctor.Node, r *doctor.Report) {
	dark, n := w.paths.dark()
	told := slices.DeleteFunc(slices.Clone(node.Cluster().Unreached), func(name string) bool {
		return slices.ContainsFunc(dark, func(d darkPath) bool { return d.name == name })
	})
	if len(dark)+len(told) == 0 {
		r.Add("paths", doctor.OK(fmt.Sprintf("%d other nodes respond over VXLAN", n)))
		return
	}
	for _, name := range told {
		r.Add("paths", w.blockedPath(doctor.Error(fmt.Sprintf("%s can't reach %s (%s) over VXLAN, so traffic between their tasks is lost", name, node.Self.Name, node.Self.Addr),
			fmt.Sprintf("open %s only between the nodes, in both directions, in the firewalls of both nodes and of the network", w.pathPort())), node.Self.Name))
	}
	for _, d := range dark {
		r.Add("paths", w.blockedPath(doctor.Error(
			fmt.Sprintf("%s (%s) is unreachable over VXLAN from %s (%s) for %s, so traffic between their tasks is lost",
				d.name, d.addr, node.Self.Name, node.Self.Addr, time.Since(d.since).Round(time.Second)),
			fmt.Sprintf("open %s between %s and %s in both directions, in the firewalls of both nodes and of the network", w.pathPort(), node.Self.Addr, d.addr)), d.name, node.Self.Name))
	}
}

// CheckFar reports the blocked paths between other nodes.
func (w *Watcher) CheckFar(_ context.Context, n *doctor.Node, r *doctor.Report) {
	for _, f := range farPathFindings(n.Self.Name, n.Cluster().Nodes, w.pathPort()) {
		r.Add("paths", w.blockedPath(f))
	}
}

// blockedPath gives a finding about a path its cause. Of WireGuard's two ports, that names the second.
func (w *Watcher) blockedPath(f doctor.Finding, nodes ...string) doctor.Finding {
	port, encrypted := w.cfg.Self().Cluster.DataPathPort, ""
	if w.cfg.Self().Cluster.Encrypt {
		port, encrypted = w.cfg.EncryptionPort+1, "true"
	}
	return f.Because(cause.PathBlocked, cause.Nodes, cause.List(nodes...), cause.Port, strconv.Itoa(port), cause.Encrypted, encrypted)
}

// maxFarPaths bounds the paths between other nodes that doctor names.
const maxFarPaths = 5

// farPathFindings lists the blocked paths between other nodes than the one named self.
func farPathFindings(self string, nodes []*shoalv1.NodeInfo, ports string) []doctor.Finding {
	var out []doctor.Finding
	for _, n := range nodes {
		for _, other := range slices.DeleteFunc(slices.Clone(n.Unreached), func(o string) bool { return n.Name == self || o == self || o < n.Name }) {
			f := findings.Blocked(n.Name, other, ports)
			out = append(out, doctor.Warn(f.Message, f.Hint))
		}
	}
	return out[:min(len(out), maxFarPaths)]
}
