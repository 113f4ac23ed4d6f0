package rpc

import (
	"context"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// server passes the calls of one service to their handlers.
type server struct {
	service  service
	options  []connect.HandlerOption
	handlers map[string]*connect.Handler // by path
}

func newServer(s service, options []connect.HandlerOption) *server {
	return &server{s, options, map[string]*connect.Handler{}}
}

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := s.handlers[r.URL.Path]; h != nil {
		h.ServeHTTP(w, r)
		return
	}
	http.NotFound(w, r)
}

func (s *server) settings(name protoreflect.Name) (path string, _ connect.HandlerOption) {
	method, path := s.service.method(name)
	return path, connect.WithHandlerOptions(
		connect.WithSchema(method), connect.WithRequestInitializer(receives(method.Input())), connect.WithHandlerOptions(s.options...))
}

// serveUnary has pointers as its type arguments, so that all calls share its compiled code.
func serveUnary[Q, A proto.Message](s *server, name protoreflect.Name, handle func(context.Context, Q) (A, error)) {
	path, options := s.settings(name)
	s.handlers[path] = connect.NewUnaryHandlerSimple(path, func(ctx context.Context, req *message) (*message, error) {
		answer, err := handle(ctx, req.Message.(Q))
		return &message{answer}, err
	}, options)
}

func serveServerStream[Q, A any](s *server, name protoreflect.Name, handle func(context.Context, *Q, ServerStream[A]) error) {
	path, options := s.settings(name)
	s.handlers[path] = connect.NewServerStreamHandlerSimple(path, func(ctx context.Context, req *Q, stream *connect.ServerStream[A]) error {
		return handle(ctx, req, stream)
	}, options)
}

func serveClientStream[Q, A any](s *server, name protoreflect.Name, handle func(context.Context, ClientStream[Q]) (*A, error)) {
	path, options := s.settings(name)
	s.handlers[path] = connect.NewClientStreamHandlerSimple(path, func(ctx context.Context, stream *connect.ClientStream[Q]) (*A, error) {
		return handle(ctx, stream)
	}, options)
}

func serveBidiStream[Q, A any](s *server, name protoreflect.Name, handle func(context.Context, BidiStream[Q, A]) error) {
	path, options := s.settings(name)
	s.handlers[path] = connect.NewBidiStreamHandler(path, func(ctx context.Context, stream *connect.BidiStream[Q, A]) error {
		return handle(ctx, stream)
	}, options)
}

func unimplemented(call string) error {
	return connect.NewError(connect.CodeUnimplemented, fmt.Errorf("%s is not implemented", call))
}
