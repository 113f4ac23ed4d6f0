package client

import (
	"context"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/model/calls"
)

// noteEffects notes each successful change in its call's context, so that a command that fails later can say so.
func noteEffects(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		resp, err := next(ctx, req)
		path := req.Spec().Procedure
		onNode := !strings.HasPrefix(path, "/shoal.v1.Control/") && calls.Of(path).Has(calls.Audited)
		note := path == "/shoal.v1.Control/NoteDeploy" // it only accompanies changes
		if err == nil && !note && (onNode || calls.Changes(path)) {
			rpc.NoteEffect(ctx)
		}
		return resp, err
	}
}
