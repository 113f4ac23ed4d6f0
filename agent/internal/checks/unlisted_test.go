package checks

import (
	"context"
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
)

// nodesOnly is a leader that fails after the list of nodes.
type nodesOnly struct {
	rpc.ControlClient
	code connect.Code
}

func (nodesOnly) ListNodes(context.Context, *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	return &shoalv1.ListNodesResponse{}, nil
}

func (l nodesOnly) ListNetworks(context.Context, *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error) {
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
