package trace

import (
	"context"
	"errors"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// routed returns a cluster in which node2 holds an address, and its proxy uses the task shop.1 only.
func routed() Cluster {
	route := func(host, path, service, state string) *shoalv1.RouteInfo {
		info := &shoalv1.RouteInfo{ServiceId: service, Service: service,
			Route: &shoalv1.Route{Host: host, Path: path, Port: 8000, Http: state == ""}}
		if state != "" {
			info.Certificate = &shoalv1.CertificateInfo{State: state}
		}
		return info
	}
	routes := &shoalv1.ListRoutesResponse{Nodes: []string{"node1", "node2"}, Routes: []*shoalv1.RouteInfo{
		route("*.test", "", "shop", spec.CertificateValid), route("shop.test", "", "shop", spec.CertificateValid),
		route("shop.test", "/api", "api", spec.CertificateValid), route("new.test", "", "shop", spec.CertificateFailed),
		route("old.test", "", "shop", spec.CertificateExpiring), route("plain.example", "", "shop", ""),
	}}
	return Cluster{
		Tasks: []*shoalv1.Task{
			{Id: "t1", Name: "shop.1", Service: "shop", Node: "n1"}, {Id: "t2", Name: "shop.2", Service: "shop", Node: "n1"},
		},
		Nodes: []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Addr: "192.0.2.1"}, {Id: "n2", Name: "node2", Addr: "192.0.2.2"}},
		Addresses: []*shoalv1.Address{
			{Name: "public", Addrs: []string{"192.0.2.100"}, Status: &shoalv1.AddressStatus{Holders: []string{"node2"}}},
		},
		Routes: func(context.Context, *shoalv1.ListRoutesRequest) (*shoalv1.ListRoutesResponse, error) {
			return routes, nil
		},
		Walk: func(_ context.Context, node string, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
			switch {
			case node != "n2" || req.GetSrc() == "198.51.100.66" && req.GetDstPort() == spec.HTTPSPort:
				return &shoalv1.TraceResponse{End: Dropped, Reason: "closed"}, nil
			case req.GetReplica() == "t2":
				return &shoalv1.TraceResponse{End: Refused, Reason: Unused, Cause: &shoalv1.Cause{Code: cause.UnusedReplica}}, nil
			}
			return &shoalv1.TraceResponse{End: Delivered, Task: req.GetReplica(), Src: req.GetSrc()}, nil
		},
	}
}

func TestRoutes(t *testing.T) {
	const client = "198.51.100.7"
	for _, x := range []struct {
		from, url, want string
		reaches         bool
	}{
		{client, "https://SHOP.test./apiv2?q", "reaches shop.1 at node2 (by public, route https://shop.test)", true},
		{client, "http://a.test:80", "route https://*.test", true},
		{client, "https://old.test", "warning: the certificate of old.test expires", true},
		{client, "https://shop.test/api/v1", "answers 503 for service api: it has no running task", false},
		{client, "https://shop.test/a/../api", "the proxy answers 400", false},
		{client, "https://shop.test/api%2Fv1", "the proxy answers 400", false},
		{client, "https://a.test/a/../b", "reaches shop.1", true}, // all of its paths lead to one service
		{client, "https://a.b.test", "no route matches a.b.test", false},
		{client, "https://new.test", "new.test has no certificate yet", false},
		{client, "https://plain.example", "its routes have no TLS", false},
		{"198.51.100.66", "http://plain.example", "reaches shop.1", true},
		{"198.51.100.66", "http://shop.test", "dropped at node2: closed", false}, // after the redirect
	} {
		r, err := Run(t.Context(), routed(), x.from, x.url)
		if err != nil || r.Reaches != x.reaches || !strings.Contains(r.Verdict, x.want) {
			t.Errorf("%s to %s: %+v, %v; want %q", x.from, x.url, r, err, x.want)
		}
	}
	for _, url := range []string{"ftp://shop.test", "https://shop.test:8000", "https://", "http://192.0.2.1"} {
		if _, err := Run(t.Context(), routed(), client, url); !errors.Is(err, ErrDestination) {
			t.Errorf("%s: %v, want a bad destination", url, err)
		}
	}
}
