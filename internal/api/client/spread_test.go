package client

import (
	"context"
	"errors"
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

// imageCluster is a manager and nodes that take images from others.
type imageCluster struct {
	rpc.UnimplementedControlHandler
	rpc.UnimplementedNodeHandler
	mu     sync.Mutex
	loaded map[string]string // by node: what it was sent
}

func (*imageCluster) FindImage(context.Context, *shoalv1.FindImageRequest) (*shoalv1.FindImageResponse, error) {
	return &shoalv1.FindImageResponse{Permit: []byte("permit")}, nil
}

func (*imageCluster) ImageInspect(context.Context, *shoalv1.ImageInspectRequest) (*shoalv1.ImageInspectResponse, error) {
	return &shoalv1.ImageInspectResponse{Image: &shoalv1.Image{Ref: "docker.io/library/web:1", Digest: "sha256:1"}}, nil
}

func (o *imageCluster) ImageFetch(ctx context.Context, req *shoalv1.ImageFetchRequest, s rpc.ServerStream[shoalv1.ImagePullResponse]) error {
	node := rpc.Incoming(ctx).Get(peer.NodeHeader)
	if node == "full" {
		return connect.NewError(connect.CodeFailedPrecondition, errors.New("the disk is full"))
	}
	o.mu.Lock()
	o.loaded[node] = fmt.Sprint(req.Image, " ", req.Digest, " from ", req.Nodes, " by ", string(req.Permit))
	o.mu.Unlock()
	return s.Send(&shoalv1.ImagePullResponse{Done: req.Image})
}

func (*imageCluster) ImageSave(_ context.Context, _ *shoalv1.ImageSaveRequest, s rpc.ServerStream[shoalv1.ImageSaveResponse]) error {
	for _, part := range []string{"an ", "archive"} {
		if err := s.Send(&shoalv1.ImageSaveResponse{Data: []byte(part)}); err != nil {
			return err
		}
	}
	return nil
}

func (o *imageCluster) ImageLoad(ctx context.Context, s rpc.ClientStream[shoalv1.ImageLoadRequest]) (*shoalv1.ImageLoadResponse, error) {
	var got strings.Builder
	for s.Receive() {
		got.Write(s.Msg().Data)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.loaded[rpc.Incoming(ctx).Get(peer.NodeHeader)] = got.String()
	return &shoalv1.ImageLoadResponse{}, s.Err()
}

// TestSpreadImage: nodes take an image from others, a failure names its node, and CopyImage sends the archive.
func TestSpreadImage(t *testing.T) {
	o := &imageCluster{loaded: map[string]string{}}
	mux := http.NewServeMux()
	mux.Handle(rpc.NewControlHandler(o))
	mux.Handle(rpc.NewNodeHandler(o))
	srv := httptest.NewServer(mux)
	defer srv.Close()
	c := &Client{Control: rpc.NewControlClient(srv.Client(), srv.URL), Node: rpc.NewNodeClient(srv.Client(), srv.URL)}
	var done []string
	errs, err := c.SpreadImage(t.Context(), "self", "web:1", []*shoalv1.NodeInfo{{Id: "new", Name: "node2"}, {Id: "full", Name: "node4"}}, func(node, said string) {
		if said == "" {
			done = append(done, node)
		}
	})
	if err != nil || len(errs) != 1 || errs[0].Error() != "node node4: the disk is full" {
		t.Errorf("%v, %v", errs, err)
	}
	if !slices.Equal(done, []string{"node2"}) {
		t.Errorf("%q have the image", done)
	}
	if err := c.CopyImage(t.Context(), "self", "web:1", "other"); err != nil {
		t.Error(err)
	}
	want := "map[new:docker.io/library/web:1 sha256:1 from [self] by permit other:an archive]"
	if got := fmt.Sprint(o.loaded); got != want {
		t.Errorf("sent %s, want %s", got, want)
	}
}
