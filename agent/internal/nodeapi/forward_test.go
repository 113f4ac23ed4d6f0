package nodeapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// execNode answers Exec with what it is told.
type execNode struct {
	rpc.UnimplementedNodeHandler
	exec func(context.Context, rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error
}

func (n execNode) Exec(ctx context.Context, s rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error {
	return n.exec(ctx, s)
}

// serveUnix serves HTTP/2 on a unix socket, as agents do.
func serveUnix(t *testing.T, h http.Handler) (*http.Server, *http.Client) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	s := &http.Server{Handler: h, Protocols: p}
	go func() { _ = s.Serve(ln) }() // ends with Close
	t.Cleanup(func() { s.Close() })
	return s, peer.UnixClient(socket)
}

// TestForwardEnds: a session on another node ends for its client when it ends there, although
// the client says no more and keeps its side open.
func TestForwardEnds(t *testing.T) {
	started := make(chan struct{})
	for _, c := range []struct {
		name string
		exec func(context.Context, rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error
		cut  bool // the connection between the nodes
		want string
	}{
		{"error", func(_ context.Context, s rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error {
			_, _ = s.Receive()
			return connect.NewError(connect.CodeFailedPrecondition, errors.New("the task is not running"))
		}, false, "the task is not running"},
		{"error after output", func(_ context.Context, s rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error {
			_, _ = s.Receive()
			_ = s.Send(&shoalv1.ExecResponse{Msg: &shoalv1.ExecResponse_Stdout{Stdout: []byte("x")}})
			return connect.NewError(connect.CodeInternal, errors.New("it has ended"))
		}, false, "it has ended"},
		{"node lost", func(ctx context.Context, s rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error {
			_, _ = s.Receive()
			close(started)
			<-ctx.Done()
			return ctx.Err()
		}, true, "node far does not answer"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, h := rpc.NewNodeHandler(execNode{exec: c.exec})
			far, toFar := serveUnix(t, h)
			_, toNear := serveUnix(t, forwardTo("far", toFar.Transport))
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			stream := rpc.NewNodeClient(toNear, "http://shoal").Exec(ctx)
			if err := stream.Send(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Start_{Start: &shoalv1.ExecRequest_Start{}}}); err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			if c.cut {
				<-started
				far.Close()
			}
			var err error
			for err == nil {
				_, err = stream.Receive()
			}
			if ctx.Err() != nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("the session ends with %v (%v), want %q", err, ctx.Err(), c.want)
			}
		})
	}
}
