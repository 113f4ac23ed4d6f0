package nodes

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control/internal/faults"
	"github.com/shoalnet/shoal/internal/control/internal/reach"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file has what the leader does with a node's addresses and paths.

// twinWait is how long the leader waits for a node at its former address.
const twinWait = 700 * time.Millisecond

// withAddrs returns a node with the addresses of its report.
func withAddrs(n spec.Node, r *shoalv1.ReportRequest) (spec.Node, error) {
	if r.GetAddr() == "" {
		return n, nil
	}
	said, err := api.ToNode(&shoalv1.NodeInfo{Name: n.Name, Addr: r.GetAddr(), ListenAddr: r.GetListenAddr(),
		DataPathAddr: r.GetDataPathAddr()})
	n.Addr, n.ListenAddr, n.DataPathAddr = said.Addr, said.ListenAddr, said.DataPathAddr
	if m := api.ToMeshNode(r.GetMesh()); m != nil && m.Validate() == nil {
		n.Mesh = m
	}
	return n, err
}

// answersAt reports whether a node's agent answers at the address that the managers know.
func answersAt(ctx context.Context, p *peer.Peer, n spec.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, twinWait)
	defer cancel()
	c, err := p.Dial(ctx, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String(), peer.ProtoAPI, peer.IsNode(n.ID))
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}

// runsElsewhere refuses a machine that has the identity of a running node.
func runsElsewhere(n spec.Node) error {
	return rpcerr.New(connect.CodeFailedPrecondition, cause.Wrap(cause.New(cause.RunsElsewhere, cause.Address, n.Addr.String()),
		fmt.Errorf("node %s runs at %s", n.Name, n.Addr)))
}

// pathsOf returns what a report says of the node's data path.
func pathsOf(r *shoalv1.ReportRequest) reach.Report {
	out := reach.Report{Dark: r.GetDarkPeers()}
	for _, f := range faults.Bounded(r.GetBroken()) {
		if out.Broken == nil {
			out.Broken = map[string]spec.Cause{}
		}
		out.Broken[f.GetObject()] = cause.Bounded(api.ToCause(f.GetCause()))
	}
	return out
}

// pathText returns what lists say of a node's data path, or "". unreached has the names of nodes.
func pathText(st *state.State, n spec.Node, unreached []string) string {
	knowsWhy := func(n spec.Node) bool { return n.CutOff != nil && n.CutOff.Cause.Code != cause.NoPath }
	if knowsWhy(n) && n.Status == spec.NodeReady {
		return cause.Text(n.CutOff.Cause)
	}
	cluster, _ := st.Cluster()
	return unreachedText(slices.DeleteFunc(slices.Clone(unreached), func(name string) bool {
		other, err := st.Node(name)
		return err == nil && knowsWhy(other) && len(other.CutOff.Networks) == 0
	}), cluster, n)
}

// unreachedText names the nodes that one node exchanges no packets with. It returns "" if there are none.
func unreachedText(names []string, c state.Cluster, n spec.Node) string {
	if len(names) == 0 {
		return ""
	}
	if c.Mesh { // VXLAN passes inside of WireGuard, so opening its port would only do harm
		return fmt.Sprintf("no data path to %s: run 'shoal doctor' on both", spec.Few(names))
	}
	if c.Encrypt && len(n.EncryptionKeys) > 0 {
		key := n.EncryptionKeys[0]
		first := key.Port - int(key.Generation%spec.MaxEncryptionKeys)
		return fmt.Sprintf("no data path to %s: open %d-%d/udp between them", spec.Few(names), first, first+1)
	}
	return fmt.Sprintf("no data path to %s: open %d/udp between them", spec.Few(names), c.DataPathPort)
}
