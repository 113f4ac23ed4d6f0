package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/spec"
)

func (s *Server) node(ctx context.Context, ref string) (*shoalv1.NodeInfo, error) {
	ns, _, err := s.c.Nodes(ctx, ref)
	if err != nil {
		return nil, absent(err, "node %s not found", ref)
	}
	if len(ns) != 1 {
		return nil, status(http.StatusNotFound, "node %s not found", ref)
	}
	return ns[0], nil
}

// trust tells which root signed a node's certificate: 'docker node ls' compares it with the
// cluster's. It tells nothing if the managers don't answer.
func (s *Server) trust(ctx context.Context) func(*shoalv1.NodeInfo) swarm.TLSInfo {
	ca, err := s.c.Control.ShowCA(ctx, &shoalv1.ShowCARequest{})
	if err != nil {
		return func(*shoalv1.NodeInfo) swarm.TLSInfo { return swarm.TLSInfo{} }
	}
	now, old := tlsInfo(ca.Root), tlsInfo(ca.Old)
	return func(n *shoalv1.NodeInfo) swarm.TLSInfo {
		if slices.Contains(ca.Waiting, n.Name) || slices.Contains(ca.Lost, n.Name) {
			return old
		}
		return now
	}
}

// nodeOf returns a node with what Docker's tools ask of its engine.
func nodeOf(n *shoalv1.NodeInfo) (swarm.Node, error) {
	d, err := docker.Node(n)
	engine := &d.Description.Engine
	engine.EngineVersion = engineVersion
	add := func(kind string, names ...string) {
		for _, name := range names {
			engine.Plugins = append(engine.Plugins, swarm.PluginDescription{Type: kind, Name: name})
		}
	}
	add("Log", spec.LogDrivers()...)
	add("Network", networkDrivers...)
	add("Volume", append([]string{"local"}, n.GetVolumePlugins()...)...)
	return d, err
}

func (s *Server) nodeList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "id", "label", "membership", "name", "node.label", "role")
	if err != nil {
		return err
	}
	if err := cmp.Or(f.only("role", spec.RoleManager, spec.RoleWorker), f.only("membership", "accepted", "pending")); err != nil {
		return err
	}
	nodes, _, err := s.c.Nodes(r.Context())
	if err != nil {
		return err
	}
	trust := s.trust(r.Context())
	out := []swarm.Node{}
	for _, n := range nodes {
		if !f.prefix("id", n.Id) || !f.prefix("name", n.Name) || !f.is("role", n.Role) || !f.is("membership", "accepted") || !f.labels("label", n.EngineLabels) || !f.labels("node.label", n.Labels) {
			continue
		}
		d, err := nodeOf(n)
		if err != nil {
			s.log.Warn("Docker's API: can't convert a node", "node", n.Name, "error", err)
			continue
		}
		d.Description.TLSInfo = trust(n)
		out = append(out, d)
	}
	return ok(w, out)
}

func (s *Server) nodeInspect(w http.ResponseWriter, r *http.Request) error {
	n, err := s.node(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	d, err := nodeOf(n)
	if err != nil {
		return err
	}
	d.Description.TLSInfo = s.trust(r.Context())(n)
	return ok(w, d)
}

// nodeUpdate sets role, availability and all labels. It answers a drain when the node is empty.
func (s *Server) nodeUpdate(w http.ResponseWriter, r *http.Request) error {
	version, err := strconv.ParseUint(r.FormValue("version"), 10, 64)
	if err != nil {
		return status(http.StatusBadRequest, "invalid node version '%s'", r.FormValue("version"))
	}
	var in swarm.NodeSpec
	if err := decode(r, &in); err != nil {
		return err
	}
	n, err := s.node(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if n.Version != version {
		return status(http.StatusInternalServerError, outOfSequence)
	}
	req := &shoalv1.UpdateNodeRequest{Ref: n.Id, SetLabels: map[string]string{}}
	if role := string(in.Role); role != n.Role && role != "" {
		req.Role = &role
	}
	if a := string(in.Availability); a != n.Availability && a != "" {
		req.Availability = &a
	}
	for k, v := range in.Labels {
		if have, ok := n.Labels[k]; !ok || have != v {
			req.SetLabels[k] = v
		}
	}
	for k := range n.Labels {
		if _, ok := in.Labels[k]; !ok {
			req.RemoveLabels = append(req.RemoveLabels, k)
		}
	}
	changes := req.Role != nil || req.Availability != nil || len(req.SetLabels)+len(req.RemoveLabels) > 0
	if changes {
		if _, err := s.c.Control.UpdateNode(r.Context(), req); err != nil {
			return err
		}
	}
	// A request that changes nothing repeats a drain.
	if in.Availability == swarm.NodeAvailabilityDrain && (req.Availability != nil || !changes) {
		err := s.c.AwaitTurns(r.Context(), n.GetId(), func(string) {})
		if err == nil {
			err = imagecheck.Rescue(r.Context(), s.c, n.GetId(), func(string) {})
		}
		if err != nil {
			return status(http.StatusConflict, "node %s gets no new tasks, and its drain goes on, but don't switch it off yet: %s",
				n.GetName(), client.Message(err))
		}
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (s *Server) nodeRemove(w http.ResponseWriter, r *http.Request) error {
	n, err := s.node(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if _, err := s.c.Control.RemoveNode(r.Context(), &shoalv1.RemoveNodeRequest{Ref: n.Id, Force: flag(r, "force")}); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}
