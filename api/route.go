package api

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Route returns a route as on the wire.
func Route(r spec.Route) *shoalv1.Route { return plainRoute(&r) }

// ToRoute is the inverse of Route, for routes that the managers have checked.
func ToRoute(r *shoalv1.Route) spec.Route { return toPlainRoute(r) }

// Routes returns routes as on the wire.
func Routes(in []spec.Route) (out []*shoalv1.Route) {
	for _, r := range in {
		out = append(out, Route(r))
	}
	return out
}

// ToRoutes is the inverse of Routes.
func ToRoutes(in []*shoalv1.Route) (out []spec.Route, _ error) {
	for _, r := range in {
		if r.GetPort() > math.MaxUint16 {
			return nil, fmt.Errorf("route %q: port %d is out of range: use 1 to 65535", r.GetHost(), r.GetPort())
		}
		out = append(out, ToRoute(r))
	}
	return out, nil
}

// Proxy returns the proxy's settings as on the wire, or nil for the defaults.
func Proxy(p spec.Proxy) *shoalv1.Proxy {
	if len(p.Constraints)+len(p.Trusted)+len(p.Closed) == 0 && !p.ProxyProtocol && !p.AccessLog {
		return nil
	}
	out := &shoalv1.Proxy{Constraints: p.Constraints, AccessLog: p.AccessLog, ProxyProtocol: p.ProxyProtocol, Closed: ClosedPaths(p.Closed)}
	for _, x := range p.Trusted {
		out.Trusted = append(out.Trusted, x.String())
	}
	return out
}

// ToProxy is the inverse of Proxy.
func ToProxy(p *shoalv1.Proxy) spec.Proxy {
	out := spec.Proxy{Constraints: p.GetConstraints(), AccessLog: p.GetAccessLog(), ProxyProtocol: p.GetProxyProtocol()}
	for _, text := range p.GetTrusted() {
		x, _ := netip.ParsePrefix(text) // Validate refuses the zero value
		out.Trusted = append(out.Trusted, x)
	}
	out.Closed = ToClosedPaths(p.GetClosed())
	return out
}

// ClosedPaths returns closed paths as on the wire.
func ClosedPaths(in []spec.ClosedPath) (out []*shoalv1.ClosedPath) {
	for _, c := range in {
		out = append(out, &shoalv1.ClosedPath{Host: c.Host, Path: c.Path, Match: c.Match, Http: c.HTTP, Guards: c.Guards})
	}
	return out
}

// ToClosedPaths is the inverse of ClosedPaths.
func ToClosedPaths(in []*shoalv1.ClosedPath) (out []spec.ClosedPath) {
	for _, c := range in {
		out = append(out, spec.ClosedPath{Host: c.GetHost(), Path: c.GetPath(), Match: c.GetMatch(), HTTP: c.GetHttp(), Guards: c.GetGuards()})
	}
	return out
}

// Issuer returns an issuer as on the wire.
func Issuer(i spec.Issuer) *shoalv1.Issuer {
	return &shoalv1.Issuer{Directory: i.Directory, Email: i.Email, Roots: i.Roots, EabKeyId: i.EABKeyID,
		EabSecret: i.EABSecret, DnsProvider: i.DNSProvider, DnsSecret: i.DNSSecret, DnsServer: i.DNSServer,
		Challenge: i.Challenge, DnsResolver: i.DNSResolver, DnsWaitMs: i.DNSWait.Milliseconds(), Profile: i.Profile}
}

// ToIssuer is the inverse of Issuer.
func ToIssuer(i *shoalv1.Issuer) spec.Issuer {
	return spec.Issuer{Directory: i.GetDirectory(), Email: i.GetEmail(), Roots: i.GetRoots(), EABKeyID: i.GetEabKeyId(),
		EABSecret: i.GetEabSecret(), DNSProvider: i.GetDnsProvider(), DNSSecret: i.GetDnsSecret(),
		DNSServer: i.GetDnsServer(), Challenge: i.GetChallenge(), DNSResolver: i.GetDnsResolver(),
		DNSWait: time.Duration(i.GetDnsWaitMs()) * time.Millisecond, Profile: i.GetProfile()}
}
