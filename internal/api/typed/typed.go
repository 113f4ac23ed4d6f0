// Package typed has the client interfaces of package shoalv1connect, whose calls take a connect.Request, and converts
// between them and those of package rpc. Only the public packages use it, because each package that can reach it
// compiles all of these requests again.
package typed

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/rpc"
)

// typedFields are the fields of the public client.Client.
type typedFields = struct {
	Socket  string
	Control ControlClient
	Node    NodeClient
	Local   LocalClient
}

// plainFields are the fields of the internal client.Client.
type plainFields = struct {
	Socket  string
	Control rpc.ControlClient
	Node    rpc.NodeClient
	Local   rpc.LocalClient
}

// Of returns the public client that makes its calls through an internal one. It returns nil for nil.
func Of[T ~typedFields, P ~plainFields](plain *P) *T {
	if plain == nil {
		return nil
	}
	c := plainFields(*plain)
	return &T{Socket: c.Socket, Control: toTypedControl(c.Control), Node: toTypedNode(c.Node), Local: toTypedLocal(c.Local)}
}

// Plain is the inverse of [Of]. It also takes a client whose fields a program has set itself.
func Plain[P ~plainFields, T ~typedFields](typed *T) *P {
	if typed == nil {
		return nil
	}
	c := typedFields(*typed)
	return &P{Socket: c.Socket, Control: toPlainControl(c.Control), Node: toPlainNode(c.Node), Local: toPlainLocal(c.Local)}
}

// sending returns the context that sends a request's headers, and that passes on those of the answer, if there is one.
func sending(ctx context.Context, req connect.AnyRequest, resp connect.AnyResponse) context.Context {
	o := rpc.Options{Header: req.Header()}
	if resp != nil {
		o.Answered = func(header, trailer http.Header) {
			rpc.AddHeaders(resp.Header(), header)
			rpc.AddHeaders(resp.Trailer(), trailer)
		}
	}
	return rpc.WithOptions(ctx, o)
}

// moveHeaders moves the headers of a context into a request.
func moveHeaders(ctx context.Context, req connect.AnyRequest) context.Context {
	ctx, o := rpc.TakeOptions(ctx)
	rpc.AddHeaders(req.Header(), o.Header)
	return ctx
}

// open opens a stream of requests, with the headers of its context.
func open[S interface{ RequestHeader() http.Header }](ctx context.Context, call func(context.Context) S) S {
	ctx, o := rpc.TakeOptions(ctx)
	stream := call(ctx)
	if len(o.Header) > 0 {
		rpc.AddHeaders(stream.RequestHeader(), o.Header)
	}
	return stream
}
