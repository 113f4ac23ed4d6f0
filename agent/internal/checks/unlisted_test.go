package checks

import (
	"context"
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/api/shoal/v1/shoalv1connect"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
)

// nodesOnly is a leader that fails after the list of nodes.
type nodesOnly struct {
	shoalv1connect.ControlClient
	code connect.Code
}

func (nodesOnly) ListNodes(context.Context, *connect.Request[shoalv1.ListNodesRequest]) (*connect.Response[shoalv1.ListNodesResponse], error) {
	return connect.NewResponse(&shoalv1.ListNodesResponse{}), nil
}

func (l nodesOnly) ListNetworks(context.Context, *connect.Request[shoalv1.ListNetworksRequest]) (*connect.Response[shoalv1.ListNetworksResponse], error) {
	return nil, connect.NewError(l.code, errors.New("no list"))
}

func TestUnlistedServices(t *testing.T) {
	for code, warns := range map[connect.Code]bool{connect.CodeDeadlineExceeded: true, connect.CodeUnavailable: true, connect.CodePermissionDenied: false} {
		node := &doctor.Node{Cluster: func() *doctor.Cluster { return doctor.AskLeader(t.Context(), nodesOnly{code: code}, "n1", true) }}
		if got := doctortest.Run(t, node, Services); strings.HasPrefix(got, "warn can't check") != warns {
			t.Errorf("after %s doctor says %q", code, got)
		}
	}
}
