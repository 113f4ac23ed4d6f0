package ui

import (
	"context"
	"errors"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// ListBlobs has one secret and one config of the stack shop, and one of each without a stack.
func (*fake) ListBlobs(ctx context.Context, req *shoalv1.ListBlobsRequest) (*shoalv1.ListBlobsResponse, error) {
	if rpc.Incoming(ctx).Get(api.WithoutDataHeader) == "" {
		return nil, errors.New("the page asked for the data")
	}
	return &shoalv1.ListBlobsResponse{Blobs: []*shoalv1.Blob{
		{Name: "shop_" + req.GetKind(), Labels: map[string]string{spec.LabelOwner: "shop"}}, {Name: "other"},
	}}, nil
}

func TestStacksHaveTheirObjects(t *testing.T) {
	f, s, b := serve(t)
	f.do(func() {
		labels := map[string]string{spec.LabelStack: "shop"}
		f.services = []*shoalv1.Service{service("web", 1, 1), service("other", 1, 1)}
		f.services[0].Spec.Labels = labels
		f.networks = []*shoalv1.Network{{Name: "net", Labels: labels}}
		f.volumes.Copies = []*shoalv1.VolumeCopy{{Name: "db", Node: "n1", NodeName: "node1", Stack: "shop"}}
	})
	b.signIn(`{"code":"` + s.Code() + `"}`)
	b.want(200, `{"rows":[{"name":"shop","objects":{"configs":["shop_config"],"networks":["net"],`+
		`"secrets":["shop_secret"],"services":["web"],"volumes":["db on node1"]}}]}`, "GET", "/api/stacks", "")
	b.want(200, `"name":"db","node":"n1"`, "GET", "/api/volumes?find=node1", "")
	b.want(200, `"rows":[]`, "GET", "/api/volumes?find=node2", "")
}
