package rpc

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/peer"
)

// inProcess passes a request to a handler with the caller's context, as a manager does for its own node.
type inProcess struct{ http.Handler }

func (p inProcess) Do(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w.Result(), nil
}

// headers answers with the node that its request names, and the one that its own calls would name.
type headers struct{ UnimplementedLocalHandler }

func (headers) Info(ctx context.Context, _ *shoalv1.InfoRequest) (*shoalv1.InfoResponse, error) {
	return &shoalv1.InfoResponse{Cluster: Incoming(ctx).Get(peer.NodeHeader), Version: Outgoing(ctx).Get(peer.NodeHeader)}, nil
}

func TestHeadersReachOneHandler(t *testing.T) {
	_, h := NewLocalHandler(headers{})
	c, first := NewLocalClient(inProcess{h}, "http://shoal"), OnNode(t.Context(), "n1")
	second, own := OnNode(first, "n2"), OnNode(first, "")
	for want, ctx := range map[string]context.Context{"n1": first, "n2": second, "": own} {
		got, err := c.Info(ctx, &shoalv1.InfoRequest{})
		if err != nil || got.GetCluster() != want || got.GetVersion() != "" {
			t.Errorf("the handler got the node %q, and would send %q (%v); want %q, and none", got.GetCluster(), got.GetVersion(), err, want)
		}
	}
}

func TestInterceptorsGetAndGiveMessages(t *testing.T) {
	answers := connect.UnaryInterceptorFunc(func(connect.UnaryFunc) connect.UnaryFunc {
		return func(_ context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			image := Message(req).(*shoalv1.ImageInspectRequest).GetImage()
			return connect.NewResponse(&message{&shoalv1.ImageInspectResponse{Image: &shoalv1.Image{Ref: image}}}), nil
		}
	})
	_, intercepted := NewNodeHandler(UnimplementedNodeHandler{}, connect.WithInterceptors(answers))
	for side, c := range map[string]NodeClient{
		"handler": NewNodeClient(inProcess{intercepted}, "http://shoal"),
		"client":  NewNodeClient(inProcess{http.NotFoundHandler()}, "http://shoal", connect.WithInterceptors(answers)),
	} {
		if got, err := c.ImageInspect(t.Context(), &shoalv1.ImageInspectRequest{Image: "web:1"}); err != nil || got.GetImage().GetRef() != "web:1" {
			t.Errorf("the interceptor of the %s answered %v, %v", side, got, err)
		}
	}
}
