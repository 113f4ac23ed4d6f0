package rpc

import (
	"context"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// caller makes the calls of one service at one address.
type caller struct {
	service service
	http    connect.HTTPClient
	url     string
	options []connect.ClientOption
	clients sync.Map // a *connect.Client for each call that was made, by its name
}

func newCaller(s service, h connect.HTTPClient, url string, options []connect.ClientOption) *caller {
	return &caller{service: s, http: h, url: strings.TrimRight(url, "/"), options: options}
}

// clientOf returns Connect's client for a call.
func clientOf[Q, A any](c *caller, name protoreflect.Name) *connect.Client[Q, A] {
	client, ok := c.clients.Load(name)
	if !ok {
		url, options := c.settings(name)
		client, _ = c.clients.LoadOrStore(name, connect.NewClient[Q, A](c.http, url, options))
	}
	return client.(*connect.Client[Q, A])
}

func (c *caller) settings(name protoreflect.Name) (url string, _ connect.ClientOption) {
	method, path := c.service.method(name)
	return c.url + path, connect.WithClientOptions(
		connect.WithSchema(method), connect.WithResponseInitializer(receives(method.Output())), connect.WithClientOptions(c.options...))
}

// unary makes a call with one request and one answer.
func (c *caller) unary(ctx context.Context, name protoreflect.Name, msg proto.Message) (proto.Message, error) {
	ctx, o := TakeOptions(ctx)
	req := connect.NewRequest(&message{msg})
	AddHeaders(req.Header(), o.Header)
	resp, err := clientOf[message, message](c, name).CallUnary(ctx, req)
	if err != nil {
		return nil, err
	}
	if o.Answered != nil {
		o.Answered(resp.Header(), resp.Trailer())
	}
	return resp.Msg.Message, nil
}

// as gives the answer of a unary call its type.
func as[A proto.Message](msg proto.Message, err error) (A, error) {
	answer, _ := msg.(A) // nil after an error
	return answer, err
}

func callServerStream[Q, A any](ctx context.Context, c *caller, name protoreflect.Name, msg *Q) (ServerStreamForClient[A], error) {
	ctx, o := TakeOptions(ctx)
	req := connect.NewRequest(msg)
	AddHeaders(req.Header(), o.Header)
	return clientOf[Q, A](c, name).CallServerStream(ctx, req)
}

func callClientStream[Q, A any](ctx context.Context, c *caller, name protoreflect.Name) ClientStreamForClient[Q, A] {
	ctx, o := TakeOptions(ctx)
	stream := clientOf[Q, A](c, name).CallClientStream(ctx)
	AddHeaders(stream.RequestHeader(), o.Header)
	return stream
}

func callBidiStream[Q, A any](ctx context.Context, c *caller, name protoreflect.Name) BidiStreamForClient[Q, A] {
	ctx, o := TakeOptions(ctx)
	stream := clientOf[Q, A](c, name).CallBidiStream(ctx)
	AddHeaders(stream.RequestHeader(), o.Header)
	return stream
}
