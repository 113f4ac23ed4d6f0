package attached

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Limits of the bridges that a worker creates. They take numbers and subnets from the cluster.
const (
	maxOwnNetworks = 128
	ownPoolShare   = 8 // they cover one part in so many of the pools at most
)

// ListOwnNetworks returns a node's bridges, or one network that its containers may be on.
func (s *Containers) ListOwnNetworks(_ context.Context, req *shoalv1.ListOwnNetworksRequest) (*shoalv1.ListOwnNetworksResponse, error) {
	resp := &shoalv1.ListOwnNetworksResponse{}
	err := s.judge(req.GetNode(), func(o owner) error {
		if ref := req.GetRef(); ref != "" {
			n, err := o.network(ref)
			if n.Node == "" {
				n.Labels = nil // attaching doesn't need them
			}
			resp.Networks = append(resp.Networks, api.Network(n))
			return err
		}
		for _, n := range o.bridges() {
			resp.Networks = append(resp.Networks, api.Network(n))
		}
		return nil
	})
	return resp, err
}

// ChangeOwnNetwork creates or removes a bridge of the calling node, which may be a worker.
func (s *Containers) ChangeOwnNetwork(
	ctx context.Context, req *shoalv1.ChangeOwnNetworkRequest,
) (*shoalv1.ChangeOwnNetworkResponse, error) {
	node, resp := req.GetNode(), &shoalv1.ChangeOwnNetworkResponse{}
	if err := s.spendAttaching(ctx, node); err != nil {
		return nil, err
	}
	if r := req.GetCreate(); r != nil {
		n, err := s.createBridge(ctx, node, r)
		resp.Network = n
		return resp, err
	}
	id := req.GetRemove()
	err := s.judge(node, func(o owner) error {
		if !slices.ContainsFunc(o.bridges(), func(n spec.Network) bool { return n.ID == id }) {
			return &state.NotFoundError{Kind: "bridge of this node", Ref: id}
		}
		return nil
	})
	if err == nil {
		_, err = s.networks.RemoveNetwork(ctx, &shoalv1.RemoveNetworkRequest{Ref: id})
	}
	return resp, err
}

func (s *Containers) createBridge(ctx context.Context, node string, r *shoalv1.CreateNetworkRequest) (*shoalv1.Network, error) {
	switch {
	case r.GetDriver() != spec.DriverBridge || r.GetConfigOnly() || r.GetId() == "":
		return nil, leader.Invalid(errors.New("a node creates only bridge networks for itself"))
	case proto.Size(r) > spec.MaxDocker:
		return nil, leader.Invalid(fmt.Errorf("network %.80s has more than %d bytes of settings: leave some out", r.GetName(), spec.MaxDocker))
	}
	r.Node, r.Engine = node, node
	c, err := s.networks.Creation(r, spec.DerivedID(node+"/"+r.GetId()))
	if err != nil {
		return nil, err
	}
	if err := s.judge(node, func(o owner) error {
		c.Network.ByWorker = o.worker
		return cmp.Or(o.mayCreate(r.GetLabels()), o.hasRoomFor(c.Network))
	}); err != nil {
		return nil, err
	}
	return s.networks.Create(ctx, c)
}

// hasRoomFor refuses a further bridge beyond the limits.
func (o owner) hasRoomFor(next spec.Network) error {
	cluster, _ := o.st.Cluster()
	all := slices.DeleteFunc(o.bridges(), func(n spec.Network) bool { return !n.ByWorker || n.ID == next.ID })
	if len(all) >= maxOwnNetworks {
		return connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("a worker can have %d networks: remove some", maxOwnNetworks))
	}
	size := func(p netip.Prefix) float64 { return math.Ldexp(1, p.Addr().BitLen()-p.Bits()) }
	for _, is4 := range []bool{true, false} {
		var pools, taken float64
		for _, pool := range cluster.Pools {
			if pool.Addr().Is4() != is4 {
				continue
			}
			pools += size(pool)
			for _, n := range append(all, next) {
				for _, sub := range n.Subnets {
					if sub.Overlaps(pool) {
						taken += min(size(sub), size(pool))
					}
				}
			}
		}
		if taken > pools/ownPoolShare {
			return connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("a worker's networks can cover 1/%d of the cluster's "+
				"address pools %v: remove some, or use a smaller subnet or one outside of the pools", ownPoolShare, cluster.Pools))
		}
	}
	return nil
}
