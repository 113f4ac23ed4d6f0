package client

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
)

// oldCluster is a manager and nodes of which some don't know how to take images from others.
type oldCluster struct {
	rpc.UnimplementedControlHandler
	rpc.UnimplementedNodeHandler
	mu     sync.Mutex
	loaded map[string]string // by node: what it was sent
}

func (*oldCluster) FindImage(context.Context, *shoalv1.FindImageRequest) (*shoalv1.FindImageResponse, error) {
	return &shoalv1.FindImageResponse{Permit: []byte("permit")}, nil
}

func (*oldCluster) ImageInspect(context.Context, *shoalv1.ImageInspectRequest) (*shoalv1.ImageInspectResponse, error) {
	return &shoalv1.ImageInspectResponse{Image: &shoalv1.Image{Ref: "docker.io/library/web:1", Digest: "sha256:1"}}, nil
}

func (o *oldCluster) ImageFetch(ctx context.Context, req *shoalv1.ImageFetchRequest, s rpc.ServerStream[shoalv1.ImagePullResponse]) error {
	switch node := rpc.Incoming(ctx).Get(peer.NodeHeader); node {
	case "new":
		o.mu.Lock()
		o.loaded[node] = fmt.Sprint(req.Image, " ", req.Digest, " from ", req.Nodes, " by ", string(req.Permit))
		o.mu.Unlock()
		return s.Send(&shoalv1.ImagePullResponse{Done: req.Image})
	case "full":
		return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("the disk is full"))
	}
	return connect.NewError(connect.CodeUnimplemented, fmt.Errorf("there is nothing here"))
}

func (*oldCluster) ImageSave(_ context.Context, _ *shoalv1.ImageSaveRequest, s rpc.ServerStream[shoalv1.ImageSaveResponse]) error {
	for _, part := range []string{"an ", "archive"} {
		if err := s.Send(&shoalv1.ImageSaveResponse{Data: []byte(part)}); err != nil {
			return err
		}
	}
	return nil
}

func (o *oldCluster) ImageLoad(ctx context.Context, s rpc.ClientStream[shoalv1.ImageLoadRequest]) (*shoalv1.ImageLoadResponse, error) {
	var got strings.Builder
	for s.Receive() {
		got.Write(s.Msg().Data)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.loaded[rpc.Incoming(ctx).Get(peer.NodeHeader)] = got.String()
	return &shoalv1.ImageLoadResponse{}, s.Err()
}

// TestSpreadImage: nodes take an image from others, those of an older version are sent the
// archive, and of one that fails it is said why.
func TestSpreadImage(t *testing.T) {
	o := &oldCluster{loaded: map[string]string{}}
	mux := http.NewServeMux()
	mux.Handle(rpc.NewControlHandler(o))
	mux.Handle(rpc.NewNodeHandler(o))
	srv := httptest.NewServer(mux)
	defer srv.Close()
	c := &Client{Control: rpc.NewControlClient(srv.Client(), srv.URL), Node: rpc.NewNodeClient(srv.Client(), srv.URL)}
	var done []string
	errs, err := c.SpreadImage(t.Context(), "self", "web:1", []*shoalv1.NodeInfo{{Id: "new", Name: "node2"}, {Id: "old", Name: "node3"}, {Id: "full", Name: "node4"}}, func(node, said string) {
		if said == "" {
			done = append(done, node)
		}
	})
	if err != nil || len(errs) != 1 || errs[0].Error() != "node node4: the disk is full" {
		t.Errorf("%v, %v", errs, err)
	}
	if slices.Sort(done); !slices.Equal(done, []string{"node2", "node3"}) {
		t.Errorf("%q have the image", done)
	}
	if got, want := fmt.Sprint(o.loaded), "map[new:docker.io/library/web:1 sha256:1 from [self] by permit old:an archive]"; got != want {
		t.Errorf("sent %s, want %s", got, want)
	}
}
