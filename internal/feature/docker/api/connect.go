package api

import (
	"context"
	"net/http"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

// toRewire returns the network of a request, and its container. That is zero if the request names a service, which
// only Shoal can connect.
func (s *Server) toRewire(r *http.Request, target string) (e engine, n *shoalv1.Network, c containers.Container, err error) {
	ctx, ref := r.Context(), containers.NetworkRef(r.PathValue("ref"))
	if c, err = s.container(ctx, target); isStatus(err, http.StatusNotFound) {
		if _, other := s.service(ctx, target); other == nil {
			err = nil
		}
	}
	if err == nil {
		e, err = s.engine(ctx)
	}
	if err == nil && c.Task != nil {
		ref, err = e.networkOf(ctx, c.GetNode(), ref)
	}
	if err == nil {
		n, err = e.network(ctx, ref)
	}
	return e, n, c, err
}

// rewired answers once a container's node shows it as on a network, or as not on it.
func (s *Server) rewired(ctx context.Context, w http.ResponseWriter, c containers.Container, id string, on bool) error {
	if c.Task != nil {
		if err := s.shows(ctx, c, func(now containers.Container) bool {
			wired := func(change uint64) bool { return !now.Runs() || change <= now.GetStatus().GetWired() }
			return on == slices.ContainsFunc(now.GetAttachments(), func(a *shoalv1.Attachment) bool {
				return a.GetNetwork() == id && (a.GetLeaving() == 0 && wired(a.GetJoined()) || !on && !wired(a.GetLeaving()))
			})
		}); err != nil {
			return err
		}
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (s *Server) networkConnect(w http.ResponseWriter, r *http.Request) error {
	var in network.ConnectRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	e, n, c, err := s.toRewire(r, in.Container)
	if err != nil {
		return err
	}
	req := &shoalv1.ConnectNetworkRequest{Network: n.GetId(), Target: in.Container}
	if c.Task != nil {
		req.Target = c.GetId()
	}
	if err := withEndpoint(req, in.EndpointConfig); err != nil {
		return err
	}
	ctx := r.Context()
	req.Amend = c.Task != nil && c.Rests() && len(req.Aliases)+len(req.Addrs)+len(req.Links)+len(req.Mac) > 0 &&
		slices.ContainsFunc(c.GetAttachments(), func(a *shoalv1.Attachment) bool { return a.GetNetwork() == n.GetId() })
	resp, err := e.Control.ConnectNetwork(ctx, req)
	switch {
	case isStatus(err, http.StatusConflict) && c.Task != nil && !c.Runs(): // Docker takes that for done
	case isStatus(err, http.StatusConflict):
		return status(http.StatusForbidden, "endpoint with name %s already exists in network %s", in.Container, shownName(n))
	case err != nil:
		return err
	default:
		if err := e.AwaitConnected(ctx, n.GetId(), resp); err != nil {
			return err
		}
	}
	return s.rewired(ctx, w, c, n.GetId(), true)
}

// withEndpoint adds to a request what a client asks for. The answer has no place for a warning, so a setting
// without effect is an error.
func withEndpoint(req *shoalv1.ConnectNetworkRequest, e *network.EndpointSettings) error {
	if e == nil {
		return nil
	}
	ipam := e.IPAMConfig
	if ipam == nil {
		ipam = &network.EndpointIPAMConfig{}
	}
	if len(e.DriverOpts) > 0 || len(ipam.LinkLocalIPs) > 0 || e.GwPriority != 0 {
		return status(http.StatusNotImplemented, "driver options, link-local addresses and gateway priorities of a "+
			"container's network are not supported: leave them out")
	}
	req.Aliases, req.Mac = e.Aliases, e.MacAddress.String()
	for _, l := range e.Links {
		req.Links = append(req.Links, containers.Link(l))
	}
	for _, a := range []netip.Addr{ipam.IPv4Address, ipam.IPv6Address} {
		if a.IsValid() {
			req.Addrs = append(req.Addrs, a.String())
		}
	}
	return nil
}

func (s *Server) networkDisconnect(w http.ResponseWriter, r *http.Request) error {
	var in network.DisconnectRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	e, n, c, err := s.toRewire(r, in.Container)
	if err != nil {
		return err
	}
	req := &shoalv1.DisconnectNetworkRequest{Network: n.GetId(), Target: in.Container}
	if c.Task != nil {
		req.Target = c.GetId()
	}
	ctx := r.Context()
	resp, err := e.Control.DisconnectNetwork(ctx, req)
	if err == nil {
		err = e.AwaitDisconnected(ctx, n.GetId(), resp)
	}
	if err != nil {
		return notConnected(err, n, c)
	}
	if c.Task != nil && !c.Runs() { // its node records those of a container that runs
		s.recordOn(ctx, c.GetNode(), "network", "disconnect", n.GetId(), "container", c.GetId(), "name", n.GetName(),
			"type", n.GetDriver())
	}
	return s.rewired(ctx, w, c, n.GetId(), false)
}
