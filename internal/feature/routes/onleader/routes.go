// Package onleader answers the calls about routes, the proxy and its certificates.
package onleader

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/feature/routes/onleader/routecerts"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Routes answers the calls about routes, and keeps their certificates.
type Routes struct {
	h            *leader.Host
	certificates *routecerts.Keeper
}

var _ interface {
	leader.Runner
	prometheus.Collector
} = (*Routes)(nil)

// New returns Routes. routecerts.Config explains the settings.
func New(h *leader.Host, defaultIssuer, dnsCommand string) *Routes {
	return &Routes{h, routecerts.New(routecerts.Config{
		Read: h.Read, Next: h.Changed, Propose: h.Propose, DefaultIssuer: defaultIssuer, DNSCommand: dnsCommand, Log: h.Log,
	})}
}

// Lead orders and renews certificates.
func (s *Routes) Lead(ctx context.Context) { s.certificates.Run(ctx) }

// Describe implements prometheus.Collector.
func (*Routes) Describe(ch chan<- *prometheus.Desc) { routecerts.DescribeMetrics(ch) }

// Collect implements prometheus.Collector.
func (s *Routes) Collect(ch chan<- prometheus.Metric) { s.certificates.Collect(ch) }

// Prepare gives a spec's routes the spelling that is stored, and checks their certificates.
func (s *Routes) Prepare(st *state.State, sp *spec.ServiceSpec) (err error) {
	for i, r := range sp.Routes {
		if sp.Routes[i], err = r.Canonical(); err != nil {
			return fmt.Errorf("service %s: route %q: %w", sp.Name, r.Name(), err)
		}
	}
	if err := s.certificates.CheckRoutes(st, sp.Routes); err != nil {
		return fmt.Errorf("service %s: %w", sp.Name, err)
	}
	return nil
}

// canonicalHost returns a host as routes have it.
func canonicalHost(host string) (string, error) {
	r, err := spec.Route{Host: host}.Canonical()
	if err != nil {
		return "", leader.Invalid(err)
	}
	return r.Host, nil
}

func proxyNames(st *state.State) (names []string) {
	for _, n := range routecerts.ReadyProxies(st) {
		names = append(names, n.Name)
	}
	return names
}

// doorWarnings says what keeps clients from the floating addresses, and from the routes of some services.
func doorWarnings(st *state.State, services []spec.Service) (warnings []string) {
	d := findings.Doors{Services: services, Addresses: st.Addresses(), Proxy: st.ProxySettings().Proxy}
	if len(d.Addresses) > 0 {
		d.Nodes = st.Nodes()
	}
	users := sync.OnceValue(st.AddressUsers)
	d.Named = func(address string) bool { return len(users()[address]) > 0 }
	d.Denies = func(id string) bool {
		n, err := st.Network(id)
		return id != "" && err == nil && n.Policy == spec.PolicyDeny
	}
	d.RoutesOf = func(host string) (routes []spec.Route) {
		for _, v := range st.ServicesOfHost(host) {
			routes = append(routes, v.Spec.Routes...)
		}
		return slices.DeleteFunc(routes, func(r spec.Route) bool { return r.Host != host })
	}
	for _, c := range append(d.Unheld(), d.Unserved()...) {
		warnings = append(warnings, c.Message+": "+c.Hint)
	}
	return warnings
}

// ListRoutes returns routes with their certificates.
func (s *Routes) ListRoutes(_ context.Context, req *shoalv1.ListRoutesRequest) (_ *shoalv1.ListRoutesResponse, err error) {
	host := req.Host
	if host != "" {
		if host, err = canonicalHost(host); err != nil {
			return nil, err
		}
	}
	resp := &shoalv1.ListRoutesResponse{}
	var services []spec.Service
	if err := s.h.Answer(func(st *state.State) error {
		switch resp.Nodes = proxyNames(st); {
		case req.Service != "":
			v, err := st.Service(req.Service)
			if services = []spec.Service{v}; err != nil {
				return err
			}
		case host != "":
			services = st.ServicesOfHost(host)
		case st.HasRoutes():
			services = st.Services()
		}
		resp.Warnings = doorWarnings(st, services)
		if host+req.GetService() == "" && !req.GetWarningsOnly() {
			resp.Closed = api.ClosedPaths(st.ProxySettings().Proxy.Closed)
		}
		if req.WarningsOnly {
			if len(resp.Nodes) == 0 && st.HasRoutes() {
				resp.Warnings = append(resp.Warnings, findings.NoProxy)
			}
			services = nil
		}
		return nil
	}); err != nil {
		return nil, err
	}
	var hosts []string
	for _, v := range services {
		for _, r := range v.Spec.Routes {
			if host == "" || r.Host == host {
				hosts = append(hosts, r.Host)
				resp.Routes = append(resp.Routes, &shoalv1.RouteInfo{Route: api.Route(r), ServiceId: v.ID, Service: v.Spec.Name})
			}
		}
	}
	slices.Sort(hosts)
	certificates := s.certificates.Describe(slices.Compact(hosts))
	for _, r := range resp.Routes {
		if api.ToRoute(r.Route).HasCertificate() {
			r.Certificate = certificates[r.Route.Host]
		}
	}
	slices.SortFunc(resp.Routes, func(a, b *shoalv1.RouteInfo) int {
		return cmp.Or(cmp.Compare(a.Route.Host, b.Route.Host), cmp.Compare(a.Route.Path, b.Route.Path))
	})
	return resp, nil
}

// RenewRoute has a host's certificate ordered now.
func (s *Routes) RenewRoute(ctx context.Context, req *shoalv1.RenewRouteRequest) (*shoalv1.RenewRouteResponse, error) {
	if first, repeated := leader.FirstResult(ctx); repeated {
		return &shoalv1.RenewRouteResponse{}, leader.ErrorOf(first)
	}
	host, err := canonicalHost(req.Host)
	if err == nil {
		err = s.h.Verify()
	}
	if err == nil {
		err = s.certificates.Renew(ctx, host)
	}
	return &shoalv1.RenewRouteResponse{}, err
}

// ShowProxy returns the cluster's settings for routes.
func (s *Routes) ShowProxy(context.Context, *shoalv1.ShowProxyRequest) (*shoalv1.ShowProxyResponse, error) {
	resp := &shoalv1.ShowProxyResponse{DefaultDirectory: s.certificates.DefaultIssuer()}
	err := s.h.Answer(func(st *state.State) error {
		set := st.ProxySettings()
		resp.Proxy, resp.Issuer, resp.Version = api.Proxy(set.Proxy), api.Issuer(set.Issuer), set.Version
		resp.Nodes = proxyNames(st)
		return nil
	})
	return resp, err
}

// UpdateProxy replaces the cluster's settings for routes.
func (s *Routes) UpdateProxy(ctx context.Context, req *shoalv1.UpdateProxyRequest) (*shoalv1.UpdateProxyResponse, error) {
	set := state.ProxySettings{
		Proxy: api.ToProxy(req.Proxy), Issuer: api.ToIssuer(req.Issuer), Version: req.Version,
	}
	if err := set.Issuer.Validate(); err != nil {
		return nil, leader.Invalid(err)
	}
	if err := s.certificates.CheckIssuer(set.Issuer); err != nil {
		return nil, leader.Invalid(err)
	}
	_, err := s.h.Propose(ctx, state.Command{UpdateProxy: &state.UpdateProxy{Settings: set}})
	return &shoalv1.UpdateProxyResponse{}, err
}

// ShowRouteCA returns the certificate of the cluster's CA for routes.
func (s *Routes) ShowRouteCA(ctx context.Context, _ *shoalv1.ShowRouteCARequest) (*shoalv1.ShowRouteCAResponse, error) {
	if err := s.h.Verify(); err != nil {
		return nil, err
	}
	ca, err := s.certificates.Authority(ctx)
	return &shoalv1.ShowRouteCAResponse{Certificate: string(ca)}, err
}

// ProxyCertificates gives a node of the proxy the certificates and keys that have changed.
func (s *Routes) ProxyCertificates(ctx context.Context, req *shoalv1.ProxyCertificatesRequest) (*shoalv1.ProxyCertificatesResponse, error) {
	term, err := s.h.Term()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(term, cancel)()
	resp, err := s.certificates.Changes(ctx, req)
	return resp, err
}

// ProxyChallenges gives a node of the proxy the answers to the open challenges.
func (s *Routes) ProxyChallenges(_ context.Context, req *shoalv1.ProxyChallengesRequest) (*shoalv1.ProxyChallengesResponse, error) {
	if err := s.h.Verify(); err != nil {
		return nil, err
	}
	resp, err := s.certificates.Challenges(req.Node)
	return resp, err
}
