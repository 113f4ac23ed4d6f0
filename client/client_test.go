package client_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/api/typed"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// agent answers with the node that a request is for.
type agent struct{ rpc.UnimplementedNodeHandler }

func (agent) Tasks(ctx context.Context, _ *shoalv1.TasksRequest) (*shoalv1.TasksResponse, error) {
	return &shoalv1.TasksResponse{Tasks: []*shoalv1.Task{{Node: rpc.Incoming(ctx).Get(peer.NodeHeader)}}}, nil
}

func (a agent) Do(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Answered-By", "agent")
	_, h := rpc.NewNodeHandler(a)
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestRequestsAndAnswersHaveHeaders(t *testing.T) {
	resp, err := client.Through("", agent{}).Node.Tasks(t.Context(), client.ForNode(&shoalv1.TasksRequest{}, "n1"))
	if err != nil {
		t.Fatal(err)
	}
	if node, by := resp.Msg.GetTasks()[0].GetNode(), resp.Header().Get("Answered-By"); node != "n1" || by != "agent" {
		t.Errorf("the request was for %q, and the answer is by %q", node, by)
	}
}

// ownControl is a program's own client of the managers. Its answer has a header of the request.
type ownControl struct{ typed.ControlClient }

func (ownControl) ListBlobs(
	_ context.Context, r *connect.Request[shoalv1.ListBlobsRequest],
) (*connect.Response[shoalv1.ListBlobsResponse], error) {
	blob := &shoalv1.Blob{Name: r.Msg.GetRefs()[0], Id: r.Header().Get(api.WithoutDataHeader)}
	return connect.NewResponse(&shoalv1.ListBlobsResponse{Blobs: []*shoalv1.Blob{blob}}), nil
}

func TestMethodsUseTheFieldsThatAProgramSets(t *testing.T) {
	changed := client.New("/no-such.sock")
	changed.Control = ownControl{changed.Control}
	for _, c := range []*client.Client{changed, {Control: ownControl{}}} {
		got, err := c.Blobs(t.Context(), spec.KindConfig, "site")
		if err != nil || len(got) != 1 || got[0].GetName() != "site" || got[0].GetId() != "1" {
			t.Errorf("got %v, %v", got, err)
		}
	}
}
