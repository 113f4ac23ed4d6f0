package ui

import (
	"context"
	"maps"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// ListRoutes gives the first service one route, which the first two nodes serve.
func (f *fake) ListRoutes(context.Context, *shoalv1.ListRoutesRequest) (*shoalv1.ListRoutesResponse, error) {
	return answer(f, func() *shoalv1.ListRoutesResponse {
		return &shoalv1.ListRoutesResponse{
			Nodes: []string{f.nodes[0].GetName(), f.nodes[1].GetName()},
			Routes: []*shoalv1.RouteInfo{{
				Route: &shoalv1.Route{Host: "shop.test", Path: "/" + markup, Port: 80}, ServiceId: f.services[0].GetId(),
				Certificate: &shoalv1.CertificateInfo{State: "failed", Message: markup},
			}},
		}
	})
}

func (f *fake) RouteStats(context.Context, *shoalv1.RouteStatsRequest) (*shoalv1.RouteStatsResponse, error) {
	return answer(f, func() *shoalv1.RouteStatsResponse {
		return &shoalv1.RouteStatsResponse{LatencyBoundsUs: []uint64{1000, 5000}, Routes: []*shoalv1.RouteStatsResponse_Route{
			{
				Service: f.services[0].GetId(), Route: "shop.test/" + markup,
				Requests: map[uint32]uint64{200: 97, 502: 3}, Latency: []uint64{49, 49, 2},
			},
			{Service: "removed", Route: "shop.test/" + markup, Requests: map[uint32]uint64{404: 1}, Latency: []uint64{1}},
		}}
	})
}

func (f *fake) ListAddresses(context.Context, *shoalv1.ListAddressesRequest) (*shoalv1.ListAddressesResponse, error) {
	return answer(f, func() *shoalv1.ListAddressesResponse {
		status := &shoalv1.AddressStatus{Obstacles: []*shoalv1.AddressStatus_Obstacle{{Node: "node1", Why: markup}}}
		return &shoalv1.ListAddressesResponse{
			Addresses: []*shoalv1.Address{{Name: "public", Addrs: []string{"192.0.2.100"}, Announce: "arp", Status: status}},
		}
	})
}

func TestRoutesAddUpTheProxies(t *testing.T) {
	f, s, _ := serve(t)
	f.do(func() {
		f.nodes = []*shoalv1.NodeInfo{node("a"), node("b"), node("without-proxy")}
		f.services = []*shoalv1.Service{service("shop", 1, 1)}
	})
	list, _, err := s.readRoutes(t.Context(), "")
	if err != nil || len(list.Routes) != 1 || list.Missing != nil {
		t.Fatalf("%+v, %v", list, err)
	}
	got := list.Routes[0]
	if !maps.Equal(got.Requests, map[uint32]uint64{200: 194, 502: 6}) || got.Median != 5000 || got.P99 != -5000 {
		t.Errorf("%+v: want twice a node's counts, a median of up to 5 ms, and a p99 above that", got)
	}
}
