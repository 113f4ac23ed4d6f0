// Package onleader stores the devices and the taken addresses that nodes report, and their config-only networks.
package onleader

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strconv"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// maxTaken bounds the addresses that one report can have replaced.
const maxTaken = 256

// LANs takes what the nodes say of their LANs.
type LANs struct {
	h          *leader.Host
	newNetwork func(r *shoalv1.CreateNetworkRequest, id string) (spec.Network, error)
}

// New returns LANs. newNetwork returns the network that a request asks for.
func New(h *leader.Host, newNetwork func(r *shoalv1.CreateNetworkRequest, id string) (spec.Network, error)) *LANs {
	return &LANs{h, newNetwork}
}

// Store stores a node's report, if that is new.
func (s *LANs) Store(ctx context.Context, node string, r *shoalv1.LANReport) error {
	if r == nil {
		return nil
	}
	cmd := &state.ReportLAN{Node: node}
	for _, d := range r.GetDevices()[:min(len(r.GetDevices()), spec.MaxDevices)] {
		subnets, err := api.Prefixes("subnet", d.GetSubnets()[:min(len(d.GetSubnets()), spec.MaxDeviceSubnets)])
		if err == nil && spec.IsDeviceName(d.GetName()) {
			cmd.Devices = append(cmd.Devices, spec.Device{Name: d.GetName(), Subnets: subnets})
		}
	}
	for _, t := range r.GetTaken()[:min(len(r.GetTaken()), maxTaken)] {
		if a, err := api.Addrs("address", []string{t.GetAddr()}); err == nil && spec.IsID(t.GetTask()) {
			cmd.Taken = append(cmd.Taken, state.TakenAddress{Task: t.GetTask(), Addr: a[0].WithZone("")})
		}
	}
	for _, text := range r.GetAddrs()[:min(len(r.GetAddrs()), spec.MaxNodeAddrs)] {
		if p, err := netip.ParsePrefix(text); err == nil {
			cmd.Addrs = append(cmd.Addrs, p)
		}
	}
	news := false
	s.h.Read(func(st *state.State) { news = cmd.IsNews(st) })
	if !news {
		return nil
	}
	if err := s.h.Reports.Spend(ctx, node); err != nil {
		return err
	}
	_, err := s.h.Propose(ctx, state.Command{ReportLAN: cmd})
	return err
}

// ConfigOnly turns the settings of a network into the config of its node.
func ConfigOnly(n spec.Network) (spec.Network, error) {
	if n.Internal || n.Policy != "" || n.ConfigFrom != "" {
		return n, errors.New("a config-only network has only subnets and options: give the other settings to the network that uses it")
	}
	c := spec.NetworkConfig{Subnets: n.Subnets, Gateways: n.Gateways, IPRanges: n.IPRanges, Reserved: n.Reserved, Options: n.Options}
	if n.MTU != 0 {
		c.Options = map[string]string{spec.OptMTUDocker: strconv.Itoa(n.MTU)}
		maps.Copy(c.Options, n.Options)
	}
	return spec.Network{ID: n.ID, Name: n.Name, Node: n.Node, Labels: n.Labels, Created: n.Created,
		Configs: map[string]spec.NetworkConfig{n.Node: c}}, nil
}

// ConfigureNetwork creates or removes a config-only network of the calling node, which may be a worker.
func (s *LANs) ConfigureNetwork(ctx context.Context, req *shoalv1.ConfigureNetworkRequest) (*shoalv1.ConfigureNetworkResponse, error) {
	node, create := req.GetNode(), req.GetCreate()
	if node == "" {
		return nil, leader.Invalid(errors.New("the request names no node"))
	}
	if err := s.h.Reports.Spend(ctx, node); err != nil {
		return nil, err
	}
	cmd := state.Command{RemoveNetwork: &state.RemoveNetwork{Ref: req.GetRemove(), Node: node}}
	if create != nil {
		// Labels would give the network to a stack.
		if len(create.GetLabels()) > 0 {
			return nil, leader.Invalid(errors.New("a worker can't set the labels of a network: omit them, or run this on a manager with --node"))
		}
		create.Node, create.ConfigOnly = node, true
		n, err := s.newNetwork(create, spec.NewID())
		if err != nil {
			return nil, err
		}
		cmd = state.Command{CreateNetwork: &state.CreateNetwork{Network: n}}
	}
	res, err := s.h.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return &shoalv1.ConfigureNetworkResponse{Id: res.Network.ID}, nil
}
