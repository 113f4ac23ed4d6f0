package onnode

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/feature/mesh/waytext"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/spec"
)

// How many ways a node reports, in a small and in a large cluster, and how many doctor lists.
const (
	reportedWays = 64
	reportedFew  = 12
	listedWays   = 16
)

// badLoss is the percentage of lost pings that doctor warns of.
const badLoss = 20

var kinds = map[mesh.Kind]string{
	mesh.LAN: waytext.LAN, mesh.Direct: waytext.Direct, mesh.TCP: waytext.TCP, mesh.Relayed: waytext.Relayed,
	mesh.RelayedTCP: waytext.RelayedTCP, mesh.None: waytext.None,
}

// why explains a way that isn't direct.
func why(r mesh.Reason, here, there string) string {
	switch r {
	case mesh.NoReason:
		return ""
	case mesh.Searching:
		return "still looking for a direct path"
	case mesh.NoUDPHere:
		return "UDP is blocked at " + here
	case mesh.NoUDPThere:
		return "UDP is blocked at " + there
	case mesh.NewPortsHere:
		return "the NAT of " + here + " changes ports"
	case mesh.NewPortsThere:
		return "the NAT of " + there + " changes ports"
	case mesh.NewPortsSomewhere:
		return "the NAT of " + here + " or of " + there + " changes ports"
	case mesh.SameNAT:
		return "they share a NAT without hairpin, and their LAN doesn't connect them"
	case mesh.NoRelay:
		return here + " reaches no relay"
	case mesh.NoSharedIP:
		return "one has only IPv4, and the other only IPv6"
	case mesh.NoAddress:
		return here + " has no link with an address"
	case mesh.DivertedHere:
		return "a route on " + here + " leads away from their LAN"
	case mesh.DivertedThere:
		return "a route on " + there + " leads away from their LAN"
	case mesh.LossyUDP:
		return "UDP between them loses too many packets"
	}
	return "no answer by UDP from " + there
}

// ways returns the first ways to the nodes that run, the worst first.
func (n *Node) ways(most int) (out []*shoalv1.Way) {
	n.mu.Lock()
	ways := n.report.Ways
	n.mu.Unlock()
	if len(ways) == 0 {
		return nil
	}
	nodes, self := n.roster().Nodes, n.cfg.Self.Get().Name
	find := func(number int) *spec.Node {
		for i := range nodes {
			if nodes[i].Number == number {
				return &nodes[i]
			}
		}
		return nil
	}
	for _, w := range ways {
		if len(out) == most {
			break
		}
		other := find(w.Number)
		if other == nil || w.Kind == mesh.None && other.Status != spec.NodeReady {
			continue
		}
		way := &shoalv1.Way{Node: other.Name, Kind: kinds[w.Kind], RttUs: w.RTT.Microseconds(), Mtu: int32(w.MTU),
			Loss: int32(w.Loss), Why: why(w.Why, self, other.Name)}
		if via := find(w.Via); via != nil {
			way.Via = via.Name
		}
		if w.Addr.IsValid() {
			way.Addr = w.Addr.String()
		}
		out = append(out, way)
	}
	return out
}

// state returns the last report of the process, and what keeps the mesh from working.
func (n *Node) state() (r mesh.Report, fault, waits string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if fault = n.report.Fault; n.fault != nil {
		fault = n.fault.Error()
	}
	return n.report, fault, n.waits
}

// Report adds the node's part in the mesh to a report.
func (n *Node) Report(req *shoalv1.ReportRequest) {
	if !n.on() {
		return
	}
	most := reportedWays
	if n.cfg.Assignment().IsLarge() {
		most = reportedFew
	}
	_, fault, waits := n.state()
	req.Mesh, req.Ways, req.MeshWaits = api.MeshNode(n.Describe()), n.ways(most), cmp.Or(fault, waits)
}

var descWays = metrics.Desc("mesh_ways", "Running nodes that this one exchanges packets with in the mesh, by the kind of path.", "kind")

// Collect counts the node's ways.
func (n *Node) Collect(out metrics.Sink) {
	if !n.on() {
		return
	}
	counts := map[string]int{}
	for _, w := range n.ways(spec.MaxNodes) {
		counts[w.GetKind()]++
	}
	for _, kind := range kinds {
		out.Gauge(descWays, float64(counts[kind]), kind)
	}
}

// Text describes how the node takes part in the mesh. It is empty in a cluster without one.
func (n *Node) Text() string {
	if !n.on() {
		return ""
	}
	r, fault, _ := n.state()
	if fault != "" {
		return fault
	}
	kind, role := "wireguard-go", "not reachable from outside"
	if r.Kernel {
		kind = "WireGuard of the kernel"
	}
	if self := n.Describe(); self != nil && self.Relay && len(self.Endpoints) > 0 {
		role = "a relay at " + self.Endpoints[0].String()
	}
	return fmt.Sprintf("%s, MTU %d, %s", kind, r.MTU, role)
}

// Check shows the node's ways, and names the nodes that it has none to.
func (n *Node) Check(_ context.Context, node *doctor.Node, r *doctor.Report) {
	if !n.on() {
		return
	}
	report, fault, waits := n.state()
	switch {
	case fault != "":
		r.Add("mesh", doctor.Error(fault, "the agent retries; its log has more"))
		return
	case !node.Self.InMesh():
		r.Add("mesh", doctor.Warn("this node isn't in the mesh yet: "+cmp.Or(waits, "it waits for its turn"),
			"'shoal cluster update --mesh' on a manager shows what the cluster waits for"))
	default:
		r.Add("mesh", doctor.OK(n.Text()))
		r.Add("mesh", n.entryFindings()...)
		r.Add("mesh", diversionFindings(report.Diversions)...)
	}
	if report.Overloaded {
		r.Add("mesh", doctor.Warn("the process shoal-mesh is overloaded: it gets more packets than it can handle, and drops those of the busiest flows",
			"give this machine more CPU time, or find the task that sends them with 'shoal stats'").Because(cause.Overloaded))
	}
	n.mu.Lock()
	searching := slices.ContainsFunc(n.report.Ways, func(w mesh.Way) bool { return w.Kind == mesh.None && w.Why == mesh.Searching })
	n.mu.Unlock()
	var lost, names []string
	for i, w := range n.ways(reportedWays) {
		if w.GetKind() == waytext.None && !searching {
			lost, names = append(lost, w.GetNode()+" ("+w.GetWhy()+")"), append(names, w.GetNode())
		} else if w.GetLoss() >= badLoss {
			r.Add("mesh", doctor.Warn("to "+w.GetNode()+": "+waytext.Long(w), fmt.Sprintf(
				"check the lines of both nodes; if only UDP is lost, open %d/tcp on a relay, and they take that path", node.Self.ControlPort)))
		} else if i < listedWays {
			r.Add("mesh", doctor.OK("to "+w.GetNode()+": "+waytext.Long(w)))
		}
	}
	if len(lost) > 0 {
		hint := fmt.Sprintf(
			"check that these nodes run, and that a relay has ports %[1]d/udp and %[1]d/tcp open: 'shoal node ls -o wide' lists the relays",
			node.Self.ControlPort)
		if len(report.Addrs) == 0 {
			hint = "connect this machine to a network: 'ip -br addr' shows its devices and addresses"
		}
		r.Add("mesh", doctor.Error("no path to "+spec.Few(lost), hint).Because(cause.NoWay, cause.Nodes, cause.List(names...)))
	}
}
