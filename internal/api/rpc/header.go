package rpc

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/peer"
)

// Options are what a call has beside its request.
type Options struct {
	// Header is sent with the request.
	Header http.Header
	// Answered gets the headers and trailers of a unary call's answer. It may be nil.
	Answered func(header, trailer http.Header)
}

type optionsKey struct{}

// WithOptions returns a context whose calls have these options, and no earlier ones.
func WithOptions(ctx context.Context, o Options) context.Context {
	return context.WithValue(ctx, optionsKey{}, &o)
}

// TakeOptions returns the options of a context, and a context without them. A call passes that context on, because a
// handler in the same process would else send the caller's headers with its own calls.
func TakeOptions(ctx context.Context) (context.Context, Options) {
	o, _ := ctx.Value(optionsKey{}).(*Options)
	if o == nil {
		return ctx, Options{}
	}
	return context.WithValue(ctx, optionsKey{}, (*Options)(nil)), *o
}

// WithHeader returns a context whose calls send a header. An empty value removes the header.
func WithHeader(ctx context.Context, key, value string) context.Context {
	_, o := TakeOptions(ctx)
	header := http.Header{}
	AddHeaders(header, o.Header)
	header.Del(key)
	if value != "" {
		header.Set(key, value)
	}
	o.Header = header
	return WithOptions(ctx, o)
}

// OnNode returns a context whose calls of the Node service go to a node, by its ID. "" is the agent's own node.
func OnNode(ctx context.Context, node string) context.Context {
	return WithHeader(ctx, peer.NodeHeader, node)
}

// Outgoing returns the headers that calls with this context send. The caller must not change them.
func Outgoing(ctx context.Context) http.Header {
	_, o := TakeOptions(ctx)
	return o.Header
}

// Incoming returns the headers of the request that a handler with this context answers, or nil outside of a handler.
func Incoming(ctx context.Context) http.Header {
	if info, ok := connect.CallInfoForHandlerContext(ctx); ok {
		return info.RequestHeader()
	}
	return nil
}

// AddHeaders adds all values in from to those in to.
func AddHeaders(to, from http.Header) {
	for key, values := range from {
		to[key] = append(to[key], values...)
	}
}
