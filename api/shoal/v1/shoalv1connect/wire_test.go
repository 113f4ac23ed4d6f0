package shoalv1connect_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/api/shoal/v1/shoalv1connect"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/api/typed"
	"github.com/shoalnet/shoal/internal/peer"
)

// Connect's own stubs are the reference for those of the packages rpc and typed.

type typedClients struct {
	Socket  string
	Control shoalv1connect.ControlClient
	Node    shoalv1connect.NodeClient
	Local   shoalv1connect.LocalClient
}

type plainClients struct {
	Socket  string
	Control rpc.ControlClient
	Node    rpc.NodeClient
	Local   rpc.LocalClient
}

// wire passes requests to a handler, and notes all bytes in both directions.
type wire struct {
	handler http.Handler
	mu      sync.Mutex
	log     strings.Builder
}

func (w *wire) Do(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body) // a cut body would differ from the reference
	}
	in := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), bytes.NewReader(body))
	in.Header, in.ProtoMajor = r.Header.Clone(), 2
	out := httptest.NewRecorder()
	w.handler.ServeHTTP(out, in)
	resp := out.Result()
	resp.ProtoMajor = 2
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(&w.log, "%s %s %v %q\n%d %v %q %v\n", r.Method, r.URL, r.Header, body, out.Code, resp.Header, out.Body, resp.Trailer)
	return resp, nil
}

// referenceServer and plainServer answer one call of each kind, and refuse the others.
type referenceServer struct {
	shoalv1connect.UnimplementedNodeHandler
}

type plainServer struct{ rpc.UnimplementedNodeHandler }

func (referenceServer) ImageInspect(
	_ context.Context, r *connect.Request[shoalv1.ImageInspectRequest],
) (*connect.Response[shoalv1.ImageInspectResponse], error) {
	return connect.NewResponse(&shoalv1.ImageInspectResponse{
		Image: &shoalv1.Image{Ref: r.Msg.GetImage(), Digest: r.Header().Get(peer.NodeHeader)},
	}), nil
}

func (plainServer) ImageInspect(ctx context.Context, r *shoalv1.ImageInspectRequest) (*shoalv1.ImageInspectResponse, error) {
	return &shoalv1.ImageInspectResponse{Image: &shoalv1.Image{Ref: r.GetImage(), Digest: rpc.Incoming(ctx).Get(peer.NodeHeader)}}, nil
}

func (referenceServer) ImageSave(
	_ context.Context, r *connect.Request[shoalv1.ImageSaveRequest], s *connect.ServerStream[shoalv1.ImageSaveResponse],
) error {
	return s.Send(&shoalv1.ImageSaveResponse{Data: []byte(r.Header().Get(peer.NodeHeader))})
}

func (plainServer) ImageSave(ctx context.Context, _ *shoalv1.ImageSaveRequest, s rpc.ServerStream[shoalv1.ImageSaveResponse]) error {
	return s.Send(&shoalv1.ImageSaveResponse{Data: []byte(rpc.Incoming(ctx).Get(peer.NodeHeader))})
}

func (referenceServer) ImageLoad(
	_ context.Context, s *connect.ClientStream[shoalv1.ImageLoadRequest],
) (*connect.Response[shoalv1.ImageLoadResponse], error) {
	s.Receive()
	return connect.NewResponse(&shoalv1.ImageLoadResponse{Images: []string{s.Msg().GetName()}}), s.Err()
}

func (plainServer) ImageLoad(_ context.Context, s rpc.ClientStream[shoalv1.ImageLoadRequest]) (*shoalv1.ImageLoadResponse, error) {
	s.Receive()
	return &shoalv1.ImageLoadResponse{Images: []string{s.Msg().GetName()}}, s.Err()
}

func (referenceServer) Forward(_ context.Context, s *connect.BidiStream[shoalv1.ForwardRequest, shoalv1.ForwardResponse]) error {
	r, err := s.Receive()
	if err != nil {
		return err
	}
	return s.Send(&shoalv1.ForwardResponse{Data: []byte(r.GetTask())})
}

func (plainServer) Forward(_ context.Context, s rpc.BidiStream[shoalv1.ForwardRequest, shoalv1.ForwardResponse]) error {
	r, err := s.Receive()
	if err != nil {
		return err
	}
	return s.Send(&shoalv1.ForwardResponse{Data: []byte(r.GetTask())})
}

// fill sets each string of a new message to its field's name.
func fill(t reflect.Type) reflect.Value {
	v := reflect.New(t.Elem())
	m := v.Interface().(proto.Message).ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		if f := m.Descriptor().Fields().Get(i); f.Kind() == protoreflect.StringKind && !f.IsList() {
			m.Set(f, protoreflect.ValueOfString(string(f.Name())))
		}
	}
	return v
}

// invoke calls a method, and returns its results as text. Messages lose the wrapper that only some clients have.
func invoke(method reflect.Value, args ...reflect.Value) (first reflect.Value, text string) {
	results := method.Call(args)
	for _, r := range results {
		switch v := r.Interface().(type) {
		case connect.AnyResponse:
			if !r.IsNil() {
				text += fmt.Sprint(v.Any(), ";")
			}
		case proto.Message:
			if !r.IsNil() {
				text += fmt.Sprint(v, ";")
			}
		case error, bool:
			text += fmt.Sprint(v, ";")
		}
	}
	return results[0], text
}

// call makes one call of any kind for the node n1, with either kind of client, and returns its outcome.
func call(ctx context.Context, method reflect.Value) string {
	onNode := reflect.ValueOf(rpc.OnNode(ctx, "n1"))
	if method.Type().NumIn() == 1 {
		stream := method.Call([]reflect.Value{onNode})[0]
		if stream.Kind() == reflect.Pointer { // a typed client has its headers in the stream
			stream.Interface().(interface{ RequestHeader() http.Header }).RequestHeader().Set(peer.NodeHeader, "n1")
		}
		invoke(stream.MethodByName("Send"), fill(stream.MethodByName("Send").Type().In(0)))
		last := stream.MethodByName("CloseAndReceive")
		if !last.IsValid() {
			invoke(stream.MethodByName("CloseRequest"))
			last = stream.MethodByName("Receive")
		}
		_, text := invoke(last)
		return text
	}
	args := []reflect.Value{onNode, reflect.New(method.Type().In(1).Elem())}
	if req, ok := args[1].Interface().(connect.AnyRequest); ok {
		msg := args[1].Elem().FieldByName("Msg")
		msg.Set(fill(msg.Type()))
		req.Header().Set(peer.NodeHeader, "n1")
		args[0] = reflect.ValueOf(ctx)
	} else {
		args[1] = fill(args[1].Type())
	}
	stream, text := invoke(method, args...)
	if _, streams := stream.Type().MethodByName("Receive"); !streams || stream.IsNil() {
		return text
	}
	for _, name := range []string{"Receive", "Msg", "Receive", "Err", "Close"} {
		_, more := invoke(stream.MethodByName(name))
		text += more
	}
	return text
}

func TestSameWire(t *testing.T) {
	reference, plain := http.NewServeMux(), http.NewServeMux()
	reference.Handle(shoalv1connect.NewControlHandler(shoalv1connect.UnimplementedControlHandler{}))
	reference.Handle(shoalv1connect.NewNodeHandler(referenceServer{}))
	reference.Handle(shoalv1connect.NewLocalHandler(shoalv1connect.UnimplementedLocalHandler{}))
	plain.Handle(rpc.NewControlHandler(rpc.UnimplementedControlHandler{}))
	plain.Handle(rpc.NewNodeHandler(plainServer{}))
	plain.Handle(rpc.NewLocalHandler(rpc.UnimplementedLocalHandler{}))

	const url = "http://shoal/"
	for protocol, o := range map[string]connect.ClientOption{
		"connect": connect.WithClientOptions(), "json": connect.WithProtoJSON(), "grpc": connect.WithGRPC(),
	} {
		w := &wire{}
		theirs := &typedClients{"", shoalv1connect.NewControlClient(w, url, o), shoalv1connect.NewNodeClient(w, url, o),
			shoalv1connect.NewLocalClient(w, url, o)}
		ours := &plainClients{"", rpc.NewControlClient(w, url, o), rpc.NewNodeClient(w, url, o), rpc.NewLocalClient(w, url, o)}
		clients := map[string]any{
			"shoalv1connect": theirs, "rpc": ours, "typed.Of": typed.Of[typedClients](ours), "typed.Plain": typed.Plain[plainClients](theirs),
		}
		exchange := func(client any, server http.Handler, m protoreflect.MethodDescriptor) string {
			w.handler = server
			w.log.Reset()
			service := reflect.ValueOf(client).Elem().FieldByName(string(m.Parent().Name()))
			outcome := call(t.Context(), service.MethodByName(string(m.Name())))
			return w.log.String() + outcome
		}
		services := shoalv1.File_shoal_v1_shoal_proto.Services()
		for i := range services.Len() {
			for j := range services.Get(i).Methods().Len() {
				m := services.Get(i).Methods().Get(j)
				want := exchange(theirs, reference, m)
				if !strings.Contains(want, "/"+string(m.Name())+" ") || !strings.Contains(want, "Shoal-Node:[n1]") {
					t.Fatalf("%s by %s: the reference sent no request for n1: %s", m.Name(), protocol, want)
				}
				for name, client := range clients {
					if got := exchange(client, plain, m); got != want {
						t.Errorf("%s by %s and %s:\n%s\nwant:\n%s", m.Name(), protocol, name, got, want)
					}
				}
			}
		}
	}
}
