package trace

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// outsideServers returns the servers of a service that are outside of the cluster.
func outsideServers(s *shoalv1.Service) []spec.OutsideServer {
	o, _ := api.ToOutside(s.GetOutside()) // the leader has written it
	return o.AllServers()
}

// standsIn returns the outside server of a service that an address stands for.
func standsIn(s *shoalv1.Service, addr string) (spec.OutsideServer, bool) {
	for _, server := range outsideServers(s) {
		if slices.ContainsFunc(server.StandIns, func(on spec.StandIn) bool { return on.Addr.String() == addr }) {
			return server, true
		}
	}
	return spec.OutsideServer{}, false
}

// atStandIn names the backend whose stand-in a path ends at, if any.
func (c Cluster) atStandIn(p *Path, addr string) {
	for _, s := range c.Services {
		if server, ok := standsIn(s, addr); ok {
			p.To, p.backendOf = server.At().String(), s.GetSpec().GetName()
		}
	}
}

// hasAddr reports whether an address is a virtual IP of a service, or a stand-in of its outside servers.
func hasAddr(s *shoalv1.Service, addr string) bool {
	_, ok := standsIn(s, addr)
	return ok || slices.ContainsFunc(s.GetVips(), func(v *shoalv1.VIPs) bool { return slices.Contains(v.GetAddrs(), addr) })
}

// toBackend names the backend that a path leaves the cluster for, if its node has translated the packet to one. req is
// the packet as it came to the node, and resp its way there.
func (c Cluster) toBackend(p *Path, node string, req *shoalv1.TraceRequest, resp *shoalv1.TraceResponse) {
	if req.GetDst() == resp.GetDst() {
		return
	}
	for _, s := range c.Services {
		for _, server := range outsideServers(s) {
			if server.Addr.String() != resp.GetDst() || !slices.Contains(server.Ports(), uint16(resp.GetDstPort())) {
				continue
			}
			// Several services may have the server.
			if publisher, _ := c.published(req); p.backendOf == "" || hasAddr(s, req.GetDst()) || publisher == s && c.toNode(req) {
				p.To, p.backendOf, p.Warning, p.Hint = net.JoinHostPort(resp.GetDst(), fmt.Sprint(resp.GetDstPort())), s.GetSpec().GetName(), "", ""
				p.reach(fmt.Sprintf("backend %s from %s", server, node))
				if problems := backendProblems(s, node); problems != "" {
					p.Warning, p.Hint = problems, seeBackends(s)
				}
			}
		}
	}
}

func seeBackends(s *shoalv1.Service) string {
	return fmt.Sprintf("check the servers, their firewalls and their names, and see 'shoal svc ps %s'", s.GetSpec().GetName())
}

// backendProblems says which backends of a service a node doesn't use, and why. Without a node's name it has those
// that no node uses.
func backendProblems(s *shoalv1.Service, node string) string {
	problems := client.BackendProblems(s)
	for _, f := range s.GetFaults() {
		if f.GetNode() == node && f.GetCause().GetCode() == cause.BackendDown {
			problems = append(problems, node+" "+f.GetMessage())
		}
	}
	return strings.Join(problems, "; ")
}

// noBackend says why a node has no backend for a service.
func noBackend(s *shoalv1.Service, node string) (why, hint string) {
	if why = backendProblems(s, node); why == "" {
		why = "no backend of this IP version has passed a check"
	}
	return why, seeBackends(s)
}

// receivers returns the IDs by which a proxy knows a service's tasks and outside servers.
func (c Cluster) receivers(service string) (ids []string) {
	for _, t := range c.running(service) {
		ids = append(ids, t.GetId())
	}
	for _, server := range outsideServers(c.service(service).svc) {
		ids = append(ids, server.Endpoint(&spec.Service{ID: service}, spec.StandIn{}, "").Task)
	}
	return ids
}
