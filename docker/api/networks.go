package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/network"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/docker"
	"github.com/shoalnet/shoal/spec"
)

func (s *Server) network(ctx context.Context, ref string) (*shoalv1.Network, error) {
	ns, _, err := s.c.Networks(ctx, ref)
	if err != nil {
		return nil, absent(err, "network %s not found", ref)
	}
	if len(ns) != 1 {
		return nil, status(http.StatusNotFound, "network %s not found", ref)
	}
	return ns[0], nil
}

// builtIn tells whether a network is there from the start.
func builtIn(n *shoalv1.Network) bool {
	return n.Name == spec.DefaultNetwork || n.Name == spec.HostNetwork || n.Name == spec.NoneNetwork
}

func kindOf(n *shoalv1.Network) string {
	if builtIn(n) {
		return "builtin"
	}
	return "custom"
}

func (s *Server) networkList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "dangling", "driver", "id", "label", "name", "scope", "type")
	if err != nil {
		return err
	}
	if err := f.only("type", "builtin", "custom"); err != nil {
		return err
	}
	nets, _, err := s.c.Networks(r.Context())
	if err != nil {
		return err
	}
	used := map[string]bool{}
	dangling, whether := f.flag("dangling")
	if whether {
		if used, err = s.used(r.Context()); err != nil {
			return err
		}
	}
	out := []network.Inspect{}
	for _, n := range nets {
		if !f.prefix("id", n.Id) || !f.part("name", n.Name) || !f.is("driver", n.Driver) || !f.is("scope", docker.Scope(n.Driver)) || !f.is("type", kindOf(n)) || !f.labels("label", n.Labels) ||
			whether && dangling == (used[n.Id] || builtIn(n)) {
			continue
		}
		d, err := docker.NetworkInspect(n, nil)
		if err != nil {
			s.log.Warn("Docker's API: can't convert a network", "network", n.Name, "error", err)
			continue
		}
		out = append(out, d)
	}
	return ok(w, out)
}

// used are the networks that something is on.
func (s *Server) used(ctx context.Context) (map[string]bool, error) {
	tasks, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	if err != nil {
		return nil, err
	}
	services, err := s.c.Services(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]bool{}
	for _, t := range tasks {
		for _, a := range t.Attachments {
			out[a.Network] = true
		}
	}
	for _, v := range services {
		for _, a := range v.GetSpec().GetNetworks() {
			out[a.Network] = true
		}
	}
	return out, nil
}

func (s *Server) networkInspect(w http.ResponseWriter, r *http.Request) error {
	n, err := s.network(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if scope := r.FormValue("scope"); scope != "" && scope != docker.Scope(n.Driver) {
		return status(http.StatusNotFound, "network %s not found", r.PathValue("ref"))
	}
	tasks, err := s.c.Tasks(r.Context(), &shoalv1.ListTasksRequest{})
	if err != nil {
		return err
	}
	d, err := docker.NetworkInspect(n, tasks)
	if err != nil {
		return err
	}
	return ok(w, d)
}

func (s *Server) networkCreate(w http.ResponseWriter, r *http.Request) error {
	var in network.CreateRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	req, err := docker.ToNetwork(in)
	if err != nil {
		return badSpec(err)
	}
	if req.Driver == spec.DriverBridge {
		m, err := s.info(r.Context())
		if err != nil {
			return err
		}
		req.Node = m.Node.GetId() // as in Docker, it is this engine's
	}
	n, err := s.c.CreateNetwork(r.Context(), req)
	if err != nil {
		if code, _ := statusOf(err); code == http.StatusConflict {
			return status(code, "network with name %s already exists", in.Name)
		}
		return err
	}
	_, warnings := docker.FitNetwork(in)
	return answer(w, http.StatusCreated, network.CreateResponse{ID: n.Id, Warning: strings.Join(warnings, "; ")})
}

func (s *Server) networkRemove(w http.ResponseWriter, r *http.Request) error {
	n, err := s.network(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if _, err := s.c.Control.RemoveNetwork(r.Context(), connect.NewRequest(&shoalv1.RemoveNetworkRequest{Ref: n.Id})); err != nil {
		return absent(err, "network %s not found", r.PathValue("ref"))
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) networkPrune(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "label")
	if err != nil {
		return err
	}
	nets, _, err := s.c.Networks(r.Context())
	if err != nil {
		return err
	}
	used, err := s.used(r.Context())
	if err != nil {
		return err
	}
	out := network.PruneReport{NetworksDeleted: []string{}}
	for _, n := range nets {
		if builtIn(n) || used[n.Id] || !f.labels("label", n.Labels) {
			continue
		}
		// One that is used by now stays.
		if _, err := s.c.Control.RemoveNetwork(r.Context(), connect.NewRequest(&shoalv1.RemoveNetworkRequest{Ref: n.Id})); err == nil {
			out.NetworksDeleted = append(out.NetworksDeleted, n.Name)
		}
	}
	return ok(w, out)
}

func (s *Server) networkConnect(w http.ResponseWriter, r *http.Request) error {
	var in network.ConnectRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	n, err := s.network(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	req := &shoalv1.ConnectNetworkRequest{Network: n.Id, Target: in.Container}
	if e := in.EndpointConfig; e != nil {
		req.Aliases = e.Aliases
		if c := e.IPAMConfig; c != nil && c.IPv4Address.IsValid() {
			req.Addrs = append(req.Addrs, c.IPv4Address.String())
		}
		if c := e.IPAMConfig; c != nil && c.IPv6Address.IsValid() {
			req.Addrs = append(req.Addrs, c.IPv6Address.String())
		}
	}
	resp, err := s.c.Control.ConnectNetwork(r.Context(), connect.NewRequest(req))
	if err != nil {
		return err
	}
	if err := s.c.AwaitConnected(r.Context(), n.Id, resp.Msg); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (s *Server) networkDisconnect(w http.ResponseWriter, r *http.Request) error {
	var in network.DisconnectRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	n, err := s.network(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	resp, err := s.c.Control.DisconnectNetwork(r.Context(), connect.NewRequest(&shoalv1.DisconnectNetworkRequest{Network: n.Id, Target: in.Container}))
	if err != nil {
		return err
	}
	if err := s.c.AwaitDisconnected(r.Context(), n.Id, resp.Msg); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// message is an error's text for a warning.
func message(err error) string { return cmp.Or(client.Message(err), "unknown error") }
