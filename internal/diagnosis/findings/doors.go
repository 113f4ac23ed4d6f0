package findings

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// NoProxy is the warning of a cluster whose routes no node serves.
const NoProxy = "no ready node can run the proxy, so no route is served: see 'shoal route config'"

// Doors has the settings that decide whether clients reach routes and floating addresses.
type Doors struct {
	Services  []spec.Service // those whose routes are to be checked
	Nodes     []spec.Node
	Addresses []spec.Address
	Proxy     spec.Proxy
	Denies    func(network string) bool      // the network's policy is deny
	RoutesOf  func(host string) []spec.Route // of all services
	Named     func(address string) bool      // a port or an egress uses the floating address
}

// Closed is a setting that keeps all clients from something.
type Closed struct{ Message, Hint string }

// Unheld returns the floating addresses that no ready node may hold.
func (d Doors) Unheld() (out []Closed) {
	for _, a := range d.Addresses {
		if !d.someNode(a.Allows) {
			out = append(out, Closed{"no ready node may hold the address " + a.Name + ", so it doesn't answer",
				"'shoal address inspect " + a.Name + "' shows the reason of each node"})
		}
	}
	return out
}

func (d Doors) someNode(ok func(spec.Node) bool) bool {
	return slices.ContainsFunc(d.Nodes, func(n spec.Node) bool { return n.Status == spec.NodeReady && ok(n) })
}

// Unserved returns why routes can't be used although the proxy runs.
func (d Doors) Unserved() (out []Closed) {
	var bound []string
	everywhere := false
	for _, s := range d.Services {
		names, all := routing.Addresses(s.Spec.Routes)
		bound, everywhere = append(bound, names...), everywhere || all
		out = append(out, d.ofService(s)...)
	}
	if !d.someNode(d.Proxy.RunsOn) {
		return out
	}
	served := func(a spec.Address) bool {
		return d.someNode(func(n spec.Node) bool { return a.Allows(n) && d.Proxy.RunsOn(n) })
	}
	for _, a := range d.Addresses {
		if served(a) || !d.someNode(a.Allows) {
			continue
		}
		// An address with a use of its own may not be meant for routes, if another one serves them.
		if slices.Contains(bound, a.Name) || everywhere && (!d.Named(a.Name) || !slices.ContainsFunc(d.Addresses, served)) {
			out = append(out, Closed{
				"no node that may hold the address " + a.Name + " runs the proxy, so no route is served there",
				"let a node match the constraints of both 'shoal route config' and 'shoal address inspect " + a.Name + "'"})
		}
	}
	return out
}

// ofService returns the first route of a service that refuses all clients.
func (d Doors) ofService(s spec.Service) []Closed {
	restricted, allows := len(s.Spec.AllowFrom) > 0 || d.Denies(s.Ingress), spec.ParseAllows(s.Spec.AllowFrom)
	for _, r := range s.Spec.Routes {
		o := routing.Options(r)
		admits := func(a spec.Allow) bool {
			return a.Prefix.IsValid() && (a.Protocol == "" || a.Protocol == spec.TCP) && (a.Port == 0 || a.Port == r.Port)
		}
		if restricted && !o.Internal && !o.Redirects() && !slices.ContainsFunc(allows, admits) {
			return []Closed{{
				fmt.Sprintf("route %s answers 403 to all clients, because the rules of service %s allow no address",
					r.Name(), s.Spec.Name),
				"allow them with " + advice.AllowFrom.For(fmt.Sprint("0.0.0.0/0:", r.Port), s.Spec.Name)}}
		}
		if host, target := o.AuthRoute(); host != "" && !routing.LeadsToReplicas(d.RoutesOf(host), target) {
			return []Closed{{
				fmt.Sprintf("route %s answers 503 to all clients, because no route leads to its auth service %s", r.Name(), host),
				fmt.Sprintf("give that service one, like --route-add http://%s:PORT,internal", host)}}
		}
	}
	return nil
}
