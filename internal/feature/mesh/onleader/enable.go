package onleader

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// EnableMesh turns the mesh on, and tells which nodes aren't in it yet.
func (b *Board) EnableMesh(ctx context.Context, req *shoalv1.EnableMeshRequest) (*shoalv1.EnableMeshResponse, error) {
	if !req.GetLook() {
		if _, err := b.h.Propose(ctx, state.Command{EnableMesh: &state.EnableMesh{}}); err != nil {
			return nil, err
		}
	}
	resp := &shoalv1.EnableMeshResponse{}
	err := b.h.Answer(func(st *state.State) error {
		resp.Outside = b.Outside(st.Nodes())
		return nil
	})
	return resp, err
}

// PlaceJoiner checks that the cluster can reach a node that joins. own is the leader's address.
func PlaceJoiner(ctx context.Context, n *spec.Node, cluster state.Cluster, own netip.Addr) error {
	refuse := func(format string, args ...any) error {
		return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf(format, args...))
	}
	if cluster.Mesh {
		if n.Mesh == nil {
			return refuse("this cluster has the mesh, and node %s runs a version without it: upgrade shoal there", n.Name)
		}
		n.Addr, n.ListenAddr, n.DataPathAddr = spec.MeshPrefix.Addr(), netip.Addr{}, netip.Addr{} // the state adds its number
		return nil
	}
	if n.Mesh = nil; own.Is4() != n.Addr.Is4() {
		return refuse("the nodes of this cluster reach each other over %s, but node %s advertises %s: give its %s address with --advertise-addr",
			spec.Family(own), n.Name, n.Addr, spec.Family(own))
	}
	addr := netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String()
	d := net.Dialer{Timeout: dialBackTimeout}
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return refuse("the managers can't reach node %s at %s, which it advertises: %w: give another --advertise-addr, "+
			"or open the port to the managers; nodes behind a NAT need 'shoal cluster update --mesh'", n.Name, addr, err)
	}
	return c.Close()
}

// dialBackTimeout bounds the look at whether a joining node can be reached.
const dialBackTimeout = 3 * time.Second
