package access

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/internal/api/rpc"
)

// Handler carries out a call. It passes each answer to sending, which may change it, and then sends it.
type Handler func(ctx context.Context, sending func(proto.Message)) error

// Interceptor applies one check to unary calls and to streams.
type Interceptor struct {
	// Concerns reports whether a call needs the check.
	Concerns func(procedure string, h http.Header) bool
	// Check gets the first request of a call, and may change it. It calls handle unless it refuses the call.
	Check func(ctx context.Context, procedure string, h http.Header, request proto.Message, handle Handler) error
}

// WrapUnary implements connect.Interceptor.
func (i Interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (resp connect.AnyResponse, err error) {
		if !i.Concerns(req.Spec().Procedure, req.Header()) {
			return next(ctx, req)
		}
		handle := func(ctx context.Context, sending func(proto.Message)) (err error) {
			if resp, err = next(ctx, req); err == nil {
				sending(rpc.Message(resp))
			}
			return err
		}
		err = i.Check(ctx, req.Spec().Procedure, req.Header(), rpc.Message(req), handle)
		return resp, err
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (Interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor.
func (i Interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		if !i.Concerns(conn.Spec().Procedure, conn.RequestHeader()) {
			return next(ctx, conn)
		}
		s, err := readFirst(conn)
		if err != nil {
			return err
		}
		handle := func(ctx context.Context, sending func(proto.Message)) error {
			s.sending = sending
			return next(ctx, s)
		}
		return i.Check(ctx, conn.Spec().Procedure, conn.RequestHeader(), s.first, handle)
	}
}
