// Package networks answers the calls about networks.
package networks

import (
	"context"
	"net/netip"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	encryptionleader "github.com/shoalnet/shoal/internal/feature/encryption/onleader"
	lanleader "github.com/shoalnet/shoal/internal/feature/lan/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Networks answers the calls about networks.
type Networks struct {
	h          *leader.Host
	steps      *encryptionleader.Steps
	hostRoutes func() []netip.Prefix
	Resolvers  *Resolvers
}

// New returns Networks. No new subnet overlaps one of hostRoutes.
func New(h *leader.Host, steps *encryptionleader.Steps, hostRoutes func() []netip.Prefix) *Networks {
	return &Networks{h: h, steps: steps, hostRoutes: hostRoutes, Resolvers: &Resolvers{}}
}

// FromRequest returns the network that a request asks for.
func FromRequest(r *shoalv1.CreateNetworkRequest, id string) (spec.Network, error) {
	n := spec.Network{ID: id, Name: r.Name, Driver: r.Driver, Labels: r.Labels, MTU: int(r.Mtu), Internal: r.Internal, Options: r.Options, Node: r.Node, Unattachable: r.Unattachable, Created: time.Now().UnixMilli()}
	n.IPAMOptions, n.ConfigFrom, n.Asked = r.IpamOptions, r.GetConfigFrom(), api.ToAskedNetwork(r.GetAsked())
	err := spec.ValidatePolicy(r.Policy)
	if err != nil {
		return n, leader.Invalid(err)
	}
	if r.Policy != spec.PolicyAllow {
		n.Policy = r.Policy
	}
	if n.Subnets, err = api.Prefixes("subnet", r.Subnets); err != nil {
		return n, leader.Invalid(err)
	}
	if n.Gateways, err = api.Addrs("gateway", r.Gateways); err != nil {
		return n, leader.Invalid(err)
	}
	n.Gateways = spec.PairGateways(n.Subnets, n.Gateways)
	if n.IPRanges, err = api.Prefixes("ip range", r.IpRanges); err != nil {
		return n, leader.Invalid(err)
	}
	if n.Reserved, err = api.ToReserved(r.GetReserved()); err != nil {
		return n, leader.Invalid(err)
	}
	if err := n.ValidateNewMTU(); err != nil {
		return n, leader.Invalid(err)
	}
	if n.Encrypted, _, err = spec.ParseEncrypted(n.Options); err != nil {
		return n, leader.Invalid(err)
	}
	if r.GetConfigOnly() {
		if n, err = lanleader.ConfigOnly(n); err != nil {
			return n, leader.Invalid(err)
		}
	}
	return n, nil
}

// CreateNetwork creates a network.
func (s *Networks) CreateNetwork(ctx context.Context, req *shoalv1.CreateNetworkRequest) (*shoalv1.CreateNetworkResponse, error) {
	c, err := s.Creation(req, leader.RequestID(req.Id, rpc.Incoming(ctx)))
	if err != nil {
		return nil, err
	}
	n, err := s.Create(ctx, c)
	return &shoalv1.CreateNetworkResponse{Network: n}, err
}

// Creation returns the command for a request.
func (s *Networks) Creation(r *shoalv1.CreateNetworkRequest, id string) (*state.CreateNetwork, error) {
	n, err := FromRequest(r, id)
	return &state.CreateNetwork{Network: n, HostRoutes: s.hostRoutes(), IPv4: r.GetIpv4(), IPv6: r.GetIpv6(), Engine: r.GetEngine()}, err
}

// Create proposes a Creation once, also if the call is a repetition.
func (s *Networks) Create(ctx context.Context, c *state.CreateNetwork) (*shoalv1.Network, error) {
	resolvers := s.Resolvers.All()
	s.h.Read(func(st *state.State) { st.GuideSubnet(c, resolvers) })
	n := c.Network
	res, err := s.h.Propose(ctx, state.Command{CreateNetwork: c})
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Network(n.ID)
		res.Network = &v
		return err == nil && v.ID == n.ID && v.Name == n.Name
	}); err != nil {
		return nil, err
	}
	out := api.Network(*res.Network)
	s.h.Read(func(st *state.State) { out.Warnings = st.Surroundings().OfNetwork(*res.Network) })
	if asked, given, _ := spec.ParseEncrypted(n.Options); given && !asked && res.Network.UsesWireGuard() {
		out.Warnings = append(out.Warnings, "network "+n.Name+" is encrypted despite its option, because the cluster encrypts all networks")
	}
	for _, g := range n.FarGateways() {
		if !g.IsLinkLocalUnicast() { // any other may be a typing error
			out.Warnings = append(out.Warnings, "gateway "+g.String()+" is outside the subnet of network "+n.Name+
				": tasks reach other networks only if that router is on their LAN")
		}
	}
	return out, nil
}

// ListNetworks returns networks.
func (s *Networks) ListNetworks(_ context.Context, req *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error) {
	resp := &shoalv1.ListNetworksResponse{}
	err := s.h.Answer(func(st *state.State) error {
		ns, err := leader.Pick(req.Refs, st.Networks, st.Network)
		for _, n := range ns {
			out := api.Network(n)
			out.EncryptingWaits, out.Warnings = s.steps.Network(st, n), st.Surroundings().OfNetwork(n)
			resp.Networks = append(resp.Networks, out)
		}
		return err
	})
	return resp, err
}

// RemoveNetwork removes a network, once the tasks that are ending have left it.
func (s *Networks) RemoveNetwork(ctx context.Context, req *shoalv1.RemoveNetworkRequest) (*shoalv1.RemoveNetworkResponse, error) {
	_, err := s.h.ProposeWhenFree(ctx, state.Command{RemoveNetwork: &state.RemoveNetwork{Ref: req.Ref, Node: req.GetNode()}})
	return &shoalv1.RemoveNetworkResponse{}, err
}

// ConnectNetwork puts a task or a service on a network.
func (s *Networks) ConnectNetwork(ctx context.Context, req *shoalv1.ConnectNetworkRequest) (*shoalv1.ConnectNetworkResponse, error) {
	addrs, err := api.Addrs("address", req.Addrs)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	iface := req.GetIface()
	if iface == "" {
		s.h.Read(func(st *state.State) { iface = st.NextAttachedIface(req.GetTarget()) })
	}
	res, err := s.h.ProposeWhenFree(ctx, state.Command{ConnectNetwork: &state.ConnectNetwork{
		Network: req.GetNetwork(), Target: req.GetTarget(), Aliases: req.GetAliases(), Addrs: addrs,
		Iface: iface, MAC: req.GetMac(), Links: req.GetLinks(), Amend: req.GetAmend(),
	}})
	if err != nil {
		return nil, err
	}
	task, svc := rewired(res)
	return &shoalv1.ConnectNetworkResponse{Task: task, Service: svc}, nil
}

// DisconnectNetwork takes a task or a service off a network.
func (s *Networks) DisconnectNetwork(ctx context.Context, req *shoalv1.DisconnectNetworkRequest) (*shoalv1.DisconnectNetworkResponse, error) {
	res, err := s.h.ProposeWhenFree(ctx, state.Command{DisconnectNetwork: &state.DisconnectNetwork{
		Network: req.GetNetwork(), Target: req.GetTarget(),
	}})
	if err != nil {
		return nil, err
	}
	task, svc := rewired(res)
	return &shoalv1.DisconnectNetworkResponse{Task: task, Service: svc}, nil
}

// rewired is what a connect or disconnect was done to.
func rewired(r state.Result) (task *shoalv1.Task, svc *shoalv1.Service) {
	if r.Task != nil {
		task = api.Task(*r.Task)
	}
	if r.Service != nil {
		svc = api.Service(*r.Service, 0)
	}
	return task, svc
}
