// Package apierr builds and recognizes the errors of API calls.
package apierr

import (
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/peer"
)

// Invalid returns the error for a request with a wrong argument.
func Invalid(format string, args ...any) error {
	return connect.NewError(connect.CodeInvalidArgument, fmt.Errorf(format, args...))
}

// Precondition returns the error for a request that the node's state doesn't allow.
func Precondition(format string, args ...any) error {
	return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf(format, args...))
}

// InCluster returns the error for a node that is asked to create or join a second cluster.
func InCluster(id string) error {
	return rpcerr.New(connect.CodeFailedPrecondition,
		cause.Errorf(cause.InCluster, "this node is already in cluster %s: run 'shoal leave' first", id))
}

// Removed reports whether the managers say that they don't know this node.
func Removed(err error) bool {
	var ce *connect.Error
	return connect.CodeOf(err) == connect.CodeNotFound || errors.As(err, &ce) && ce.Meta().Get(peer.RemovedHeader) != ""
}
