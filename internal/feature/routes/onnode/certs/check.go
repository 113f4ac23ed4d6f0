package certs

import (
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

const (
	listTimeout = 3 * time.Second
	maxFindings = 10
)

// Check reports hosts whose certificates are missing, expire or have expired, and routes that no node serves.
// Without the leader's list, as on a worker, it checks the node's own certificates.
func (k *Keeper) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	a := k.cfg.Assignment()
	if !hasRoutes(a) {
		return
	}
	if !slices.ContainsFunc(a.Nodes, func(n spec.Node) bool { return n.Status == spec.NodeReady && a.Proxy.RunsOn(n) }) {
		r.Add("routes", doctor.Error("no ready node matches the proxy's constraints, so no route is served",
			"label a node, or change the constraints with 'shoal route config --constraint'"))
	}
	for _, c := range doorsOf(a).Unserved() {
		r.Add("routes", doctor.Error(c.Message, c.Hint))
	}
	if n.Cluster().HasAll {
		ctx, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		if resp, err := k.cfg.Managers.ListRoutes(ctx, &shoalv1.ListRoutesRequest{}); err == nil {
			r.Add("https", summarize(clusterFindings(resp.Routes))...)
			return
		}
	}
	if k.needed() {
		r.Add("https", summarize(k.ownFindings(time.Now()))...)
	}
}

func doorsOf(a *assignment.Assignment) findings.Doors {
	d := findings.Doors{Nodes: a.Nodes, Addresses: a.Addresses, Proxy: a.Proxy}
	routes, named := map[string][]spec.Route{}, map[string]bool{}
	for _, s := range a.AllServices().With(spec.Exposed) {
		d.Services, named[s.Spec.Egress] = append(d.Services, *s), true
		for _, r := range s.Spec.Routes {
			routes[r.Host] = append(routes[r.Host], r)
		}
		for _, p := range s.Spec.Ports {
			named[p.Floating] = true
		}
	}
	d.RoutesOf = func(host string) []spec.Route { return routes[host] }
	d.Named = func(address string) bool { return named[address] }
	d.Denies = func(id string) bool {
		return slices.ContainsFunc(a.Networks, func(n spec.Network) bool { return n.ID == id && n.Policy == spec.PolicyDeny })
	}
	return d
}

// summarize returns the first problems, or that there are none among some hosts.
func summarize(problems []doctor.Finding, hosts int) []doctor.Finding {
	switch {
	case hosts == 0:
		return nil
	case len(problems) == 0:
		return []doctor.Finding{doctor.OK("every route with HTTPS has a valid certificate")}
	case len(problems) > maxFindings:
		more := doctor.Warn(fmt.Sprintf("%d more hosts have problems", len(problems)-maxFindings), "see 'shoal route ls'")
		for _, p := range problems[maxFindings:] {
			if p.Status != more.Status {
				more = doctor.Error(more.Message, more.Hint)
			}
		}
		return append(problems[:maxFindings], more)
	}
	return problems
}

func clusterFindings(routes []*shoalv1.RouteInfo) (problems []doctor.Finding, hosts int) {
	for host, c := range client.Certificates(routes) {
		hosts++
		text, hint := client.CertificateProblem(host, c), client.CertificateHint(host, c)
		switch c.State {
		case spec.CertificateFailed, spec.CertificateIncomplete, spec.CertificateExpired:
			problems = append(problems, doctor.Error(text, hint))
		case spec.CertificatePending, spec.CertificateExpiring:
			problems = append(problems, doctor.Warn(text, hint))
		}
	}
	return problems, hosts
}

func (k *Keeper) ownFindings(now time.Time) (problems []doctor.Finding, hosts int) {
	const hint = "run 'shoal route ls' on a manager"
	have, seen := map[string]spec.Certificate{}, map[string]bool{}
	for _, c := range k.Current() {
		have[c.Hosts[0]] = c
	}
	for _, s := range k.cfg.Assignment().AllServices().With(spec.Exposed) {
		for _, r := range s.Spec.Routes {
			if !r.HasCertificate() || seen[r.Host] {
				continue
			}
			seen[r.Host] = true
			switch leaf, err := certpem.Leaf(have[r.Host].Chain); {
			case err != nil:
				problems = append(problems, doctor.Warn("this node has no certificate for "+r.Host+", so HTTPS fails", hint))
			case now.After(leaf.NotAfter):
				problems = append(problems, doctor.Error("this node's certificate for "+r.Host+" has expired", hint))
			}
		}
	}
	return problems, len(seen)
}
