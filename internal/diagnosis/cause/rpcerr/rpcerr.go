// Package rpcerr makes errors of the API that take their cause to the caller.
package rpcerr

import (
	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
)

// New is connect.NewError, and adds the cause of err as a detail. The caller reads it with causeof.Error.
func New(code connect.Code, err error) *connect.Error {
	out := connect.NewError(code, err)
	if c := api.Cause(cause.In(err)); c != nil {
		if detail, err := connect.NewErrorDetail(c); err == nil {
			out.AddDetail(detail)
		}
	}
	return out
}
