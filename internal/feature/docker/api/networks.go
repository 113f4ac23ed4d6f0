package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// ingressNetwork is the name and the ID of a swarm's network for published ports. Shoal needs none, but tools look for it.
const ingressNetwork = "ingress"

// ownBridges returns a worker's bridges, as far as the managers answer.
func (e engine) ownBridges(ctx context.Context) docker.Networks {
	if !e.assigned() || e.readOnly {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	list, _, _ := e.Networks(ctx)
	return docker.NetworksOf(list)
}

// nodeNetworks returns the networks that this node shows: on a manager those of the cluster, otherwise its bridges
// and those that are in use on it.
func (s *Server) nodeNetworks(ctx context.Context) (all []*shoalv1.Network, err error) {
	m, err := s.info(ctx)
	if err != nil {
		return nil, err
	}
	if controls(m) {
		all, _, err = s.c.Networks(ctx)
	} else {
		var nets docker.Networks
		if _, nets, err = s.here(ctx, false); err != nil {
			return nil, err
		}
		maps.Copy(nets, s.engineOf(m).ownBridges(ctx))
		all = slices.Collect(maps.Values(nets))
	}
	all = slices.DeleteFunc(all, func(n *shoalv1.Network) bool {
		return n.GetNode() != "" && n.GetNode() != m.GetNode().GetId() ||
			len(n.GetConfigs()) > 0 && n.GetConfigs()[m.GetNode().GetId()] == nil
	})
	for i, n := range all { // as in Docker, a config-only network is this engine's
		if own := n.GetConfigs()[m.GetNode().GetId()]; own != nil {
			all[i] = proto.CloneOf(n)
			all[i].Configs = map[string]*shoalv1.NetworkConfig{m.GetNode().GetId(): own}
		}
	}
	has := func(name string) int {
		return slices.IndexFunc(all, func(n *shoalv1.Network) bool { return n.GetName() == name })
	}
	for name, driver := range map[string]string{
		containers.Bridge: spec.DriverBridge, spec.HostNetwork: spec.DriverHost, spec.NoneNetwork: spec.DriverNull,
	} {
		if has(name) >= 0 {
			continue
		}
		n := &shoalv1.Network{}
		if i := has(spec.NodeBridge(m.GetNode().GetId())); i >= 0 && name == containers.Bridge {
			n = proto.CloneOf(all[i])
			all = slices.Delete(all, i, i+1)
		}
		n.Id, n.Name, n.Driver = name, name, driver
		all = append(all, n)
	}
	if localState(m) == swarm.LocalNodeStateActive && has(ingressNetwork) < 0 {
		all = append(all, &shoalv1.Network{Id: ingressNetwork, Name: ingressNetwork, Driver: spec.DriverOverlay, Unattachable: true})
	}
	if m.GetSolo() { // which has no networks of a cluster
		all = slices.DeleteFunc(all, func(n *shoalv1.Network) bool { return n.GetName() == spec.DefaultNetwork })
	}
	slices.SortFunc(all, func(a, b *shoalv1.Network) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return all, err
}

// shownNetwork finds one of nodeNetworks by its ID, its name, or the beginning of its ID.
func (s *Server) shownNetwork(ctx context.Context, ref string) (*shoalv1.Network, error) {
	all, err := s.nodeNetworks(ctx)
	if err != nil {
		return nil, err
	}
	ref = containers.NetworkRef(ref)
	for _, is := range []func(*shoalv1.Network) bool{
		func(n *shoalv1.Network) bool { return n.GetId() == ref },
		func(n *shoalv1.Network) bool { return n.GetName() == ref && n.GetNode() != "" }, // an overlay may have its name
		func(n *shoalv1.Network) bool { return n.GetName() == ref },
		func(n *shoalv1.Network) bool { return spec.IsID(n.GetId()) && strings.HasPrefix(n.GetId(), ref) },
	} {
		switch found := slices.DeleteFunc(slices.Clone(all), func(n *shoalv1.Network) bool { return !is(n) }); {
		case len(found) == 1:
			return found[0], nil
		case len(found) > 1:
			return nil, status(http.StatusBadRequest, "network %s is ambiguous: more than one ID begins with it", ref)
		}
	}
	return nil, status(http.StatusNotFound, "network %s not found", ref)
}

// networkOf returns the ID of a node's bridge that has a name, which comes first for that node's containers. It returns
// other refs unchanged.
func (e engine) networkOf(ctx context.Context, node, ref string) (string, error) {
	if ref == containers.Bridge {
		return e.bridgeOf(ctx, node)
	}
	if slices.Contains([]string{spec.DefaultNetwork, spec.HostNetwork, spec.NoneNetwork}, ref) {
		return ref, nil
	}
	all, _, err := e.Networks(ctx)
	if i := slices.IndexFunc(all, func(n *shoalv1.Network) bool { return n.GetNode() == node && n.GetName() == ref }); i >= 0 {
		return all[i].GetId(), nil
	}
	return ref, err
}

// network finds a network of the cluster. Of several nodes' bridges with one name, it finds this node's. For a service,
// the default network stands in for "bridge".
func (e engine) network(ctx context.Context, ref string) (*shoalv1.Network, error) {
	ns, _, err := e.Networks(ctx, ref)
	if err != nil && ref != containers.Bridge {
		if own, _ := e.networkOf(ctx, e.id(), ref); own != ref {
			ns, _, err = e.Networks(ctx, own)
		}
	}
	if ref == containers.Bridge && isStatus(err, http.StatusNotFound) {
		ns, _, err = e.Networks(ctx, spec.DefaultNetwork)
	}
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
	return n.GetName() == spec.DefaultNetwork || n.GetName() == n.GetId()
}

func kindOf(n *shoalv1.Network) string {
	if builtIn(n) {
		return "builtin"
	}
	return "custom"
}

// inspectNetwork returns a network without its containers, and as it was asked for.
func inspectNetwork(n *shoalv1.Network) (network.Inspect, error) {
	d, err := docker.NetworkInspect(n, nil)
	d.ID, d.Attachable, d.Ingress = containers.ShownID(d.ID), docker.Attachable(n), n.GetId() == ingressNetwork
	for i, c := range d.IPAM.Config {
		if slices.Contains(n.GetAsked().GetBareSubnets(), c.Subnet.String()) {
			d.IPAM.Config[i].Gateway = netip.Addr{}
		}
	}
	if asked := n.GetAsked().GetOptions(); err == nil {
		if _, short := asked[spec.OptMTU]; short {
			delete(d.Options, spec.OptMTUDocker)
		}
		maps.Copy(d.Options, asked)
	}
	return d, err
}

func (s *Server) networkList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "dangling", "driver", "id", "label", "name", "scope", "type")
	if err != nil {
		return err
	}
	if err := cmp.Or(f.only("type", "builtin", "custom"), f.checkFlags("dangling")); err != nil {
		return err
	}
	nets, err := s.nodeNetworks(r.Context())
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
		if !f.prefix("id", containers.ShownID(n.Id)) && !f.is("id", n.Id) || !f.part("name", n.Name) || !f.is("driver", n.Driver) || !f.is("scope", docker.Scope(n.Driver)) || !f.is("type", kindOf(n)) || !f.labels("label", n.Labels) ||
			whether && dangling == (used[n.Id] || builtIn(n)) {
			continue
		}
		d, err := inspectNetwork(n)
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
	if m, err := s.info(ctx); err != nil || !controls(m) {
		resp, err := s.c.Node.LocalTasks(ctx, &shoalv1.LocalTasksRequest{}) // a worker is told of those in use
		if err != nil {
			return nil, err
		}
		out := map[string]bool{}
		for _, n := range resp.GetNetworks() {
			out[n.GetId()] = true
		}
		return out, nil
	}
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
	n, err := s.shownNetwork(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if n.GetId() == containers.Bridge && len(n.GetSubnets()) == 0 && r.FormValue("scope") != "swarm" {
		n = s.withSubnet(r.Context(), n)
	}
	d, err := inspectNetwork(n)
	if err != nil {
		return err
	}
	switch scope := r.FormValue("scope"); {
	case scope == "swarm" && s.needManager(r.Context()) == nil: // a service can be on every network
		d.Scope, d.ID = scope, n.GetId() // as services name it. In Docker, too, host has another ID there
	case scope != "" && scope != d.Scope:
		return status(http.StatusNotFound, "network %s not found", r.PathValue("ref"))
	}
	all, nets, err := s.here(r.Context(), false)
	if err != nil {
		return err
	}
	for _, c := range all {
		if !c.Runs() {
			continue
		}
		shown, err := c.Inspect(nets)
		e := shown.NetworkSettings.Networks[n.GetName()]
		if err == nil && e != nil && (e.NetworkID == n.GetId() || builtIn(n)) {
			d.Containers[c.GetId()] = network.EndpointResource{
				Name: c.GetName(), EndpointID: e.EndpointID, MacAddress: e.MacAddress,
				IPv4Address: netip.PrefixFrom(e.IPAddress, e.IPPrefixLen),
				IPv6Address: netip.PrefixFrom(e.GlobalIPv6Address, e.GlobalIPv6PrefixLen),
			}
		}
	}
	if m, err := s.info(r.Context()); err == nil {
		s.engineOf(m).addPeers(r.Context(), &d, flag(r, "verbose"))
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
	if req.GetName() == containers.Bridge {
		return status(http.StatusForbidden, "operation is not permitted on predefined %s network", req.GetName())
	}
	n, err := s.createNetwork(r.Context(), in, req)
	if causeof.Error(err).Code == cause.SubnetTaken {
		return status(http.StatusForbidden, "%s", client.Message(err))
	}
	if err != nil {
		if code, _ := statusOf(err); code == http.StatusConflict {
			return status(code, "network with name %s already exists", in.Name)
		}
		return err
	}
	s.recordBridge(r.Context(), n, "create")
	_, warnings := docker.FitNetwork(in)
	if req.GetDriver() == spec.DriverBridge && in.Scope == "swarm" {
		warnings = append(warnings, "a bridge network is on this node only, and so are its services: use the driver overlay "+
			"for all nodes")
	}
	return answer(w, http.StatusCreated, network.CreateResponse{ID: n.Id, Warning: printable.Line(strings.Join(warnings, "; "))})
}

// createNetwork creates a network, if this node may.
func (s *Server) createNetwork(ctx context.Context, in network.CreateRequest, req *shoalv1.CreateNetworkRequest) (*shoalv1.Network, error) {
	m, err := s.info(ctx)
	onWorker := localState(m) == swarm.LocalNodeStateActive && !isManager(m)
	ofEngine := req.GetConfigOnly() || spec.OnLAN(req.GetDriver()) && in.Scope != "swarm"
	switch {
	case err != nil:
		return nil, err
	case req.GetConfigOnly() && onWorker:
		return s.c.CreateNetworkConfig(ctx, req)
	case req.GetDriver() != spec.DriverBridge && (onWorker || !ofEngine):
		if err := s.needManager(ctx); err != nil {
			return nil, err
		}
	}
	e, err := s.engine(ctx)
	if err != nil {
		return nil, err
	}
	if req.GetConfigOnly() {
		return e.CreateNetworkConfig(ctx, req)
	}
	if req.GetDriver() == spec.DriverBridge {
		req.Node = e.id() // as in Docker, it is this engine's
	}
	req.Engine, req.Asked = e.id(), docker.Asked(in)
	return e.CreateNetwork(ctx, req)
}

// recordBridge adds an event of a network that is only this node's. The managers have those of the others.
func (s *Server) recordBridge(ctx context.Context, n *shoalv1.Network, action string) {
	if n.GetDriver() == spec.DriverBridge {
		s.recordOn(ctx, "", "network", action, n.GetId(), "name", n.GetName(), "type", n.GetDriver())
	}
}

func (s *Server) networkRemove(w http.ResponseWriter, r *http.Request) error {
	n, err := s.shownNetwork(r.Context(), r.PathValue("ref"))
	if err != nil {
		if was, wrong := s.c.RemoveWorkerConfig(r.Context(), r.PathValue("ref")); was {
			return noContent(w, wrong)
		}
		return err
	}
	if builtIn(n) {
		return status(http.StatusForbidden, "%s is a pre-defined network and cannot be removed", n.GetName())
	}
	err = s.removeNetwork(r.Context(), n)
	if n.GetDriver() == spec.DriverBridge && isStatus(err, http.StatusBadRequest) {
		return status(http.StatusForbidden, "network %s has active endpoints: %s", n.GetName(), message(err))
	}
	err = reworded(err, " is used by ", " is in use by ")
	return noContent(w, absent(err, "network %s not found", r.PathValue("ref")))
}

func (s *Server) removeNetwork(ctx context.Context, n *shoalv1.Network) error {
	e, err := s.engine(ctx)
	if err == nil && !controls(e.info) && n.GetNode() == "" {
		err = s.needManager(ctx)
	}
	if err != nil {
		return err
	}
	req := &shoalv1.RemoveNetworkRequest{Ref: n.GetId()}
	for node := range n.GetConfigs() { // it has only this node's
		req.Node = node
	}
	_, err = e.Control.RemoveNetwork(ctx, req)
	if err == nil {
		s.recordBridge(ctx, n, "destroy")
	}
	return err
}

func (s *Server) networkPrune(w http.ResponseWriter, r *http.Request) error {
	wanted, _, err := pruneFilter(r)
	if err != nil {
		return err
	}
	nets, err := s.nodeNetworks(r.Context())
	if err != nil {
		return err
	}
	used, err := s.used(r.Context())
	if err != nil {
		return err
	}
	if m, err := s.info(r.Context()); err == nil && isManager(m) {
		kept, err := s.c.RollbackNetworks(r.Context())
		if err != nil {
			return err
		}
		maps.Copy(used, kept)
	}
	out := network.PruneReport{NetworksDeleted: []string{}}
	var refused error // the user's own networks are removed all the same
	for _, n := range nets {
		if builtIn(n) || used[n.GetId()] || len(n.GetConfigs()) > 0 || !wanted(n.GetLabels(), time.UnixMilli(n.GetCreatedMs())) {
			continue
		}
		if err := s.removeNetwork(r.Context(), n); err == nil { // one that is used by now stays
			out.NetworksDeleted = append(out.NetworksDeleted, n.GetName())
		} else if connect.CodeOf(err) == connect.CodePermissionDenied {
			refused = err
		}
	}
	if refused != nil {
		return refused
	}
	s.recordPrune(r.Context(), "network", 0)
	return ok(w, out)
}

// message is an error's text for a warning.
func message(err error) string { return cmp.Or(client.Message(err), "unknown error") }
