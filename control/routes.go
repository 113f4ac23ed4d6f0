package control

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func errNoCertificates() error {
	return connect.NewError(connect.CodeUnimplemented, errors.New("this version has no certificates for routes"))
}

// ListRoutes is refused.
func (s *service) ListRoutes(
	context.Context, *connect.Request[shoalv1.ListRoutesRequest],
) (*connect.Response[shoalv1.ListRoutesResponse], error) {
	return nil, errNoCertificates()
}

// RenewRoute is refused.
func (s *service) RenewRoute(
	context.Context, *connect.Request[shoalv1.RenewRouteRequest],
) (*connect.Response[shoalv1.RenewRouteResponse], error) {
	return nil, errNoCertificates()
}

// ShowProxy is refused.
func (s *service) ShowProxy(
	context.Context, *connect.Request[shoalv1.ShowProxyRequest],
) (*connect.Response[shoalv1.ShowProxyResponse], error) {
	return nil, errNoCertificates()
}

// UpdateProxy is refused.
func (s *service) UpdateProxy(
	context.Context, *connect.Request[shoalv1.UpdateProxyRequest],
) (*connect.Response[shoalv1.UpdateProxyResponse], error) {
	return nil, errNoCertificates()
}

// ShowRouteCA is refused.
func (s *service) ShowRouteCA(
	context.Context, *connect.Request[shoalv1.ShowRouteCARequest],
) (*connect.Response[shoalv1.ShowRouteCAResponse], error) {
	return nil, errNoCertificates()
}

// ProxyCertificates is refused.
func (s *service) ProxyCertificates(
	context.Context, *connect.Request[shoalv1.ProxyCertificatesRequest],
) (*connect.Response[shoalv1.ProxyCertificatesResponse], error) {
	return nil, errNoCertificates()
}

// ProxyChallenges is refused.
func (s *service) ProxyChallenges(
	context.Context, *connect.Request[shoalv1.ProxyChallengesRequest],
) (*connect.Response[shoalv1.ProxyChallengesResponse], error) {
	return nil, errNoCertificates()
}
