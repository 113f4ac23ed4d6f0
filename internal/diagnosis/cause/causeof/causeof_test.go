package causeof

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/spec"
)

// TestError checks that the cause of an error reaches the caller, and that words give none.
func TestError(t *testing.T) {
	port, words := cause.AtPort(cause.PortPublished, 80, "tcp"), errors.New("try again in a moment")
	for sent, want := range map[error]spec.Cause{
		fmt.Errorf("task a: %w", cause.Wrap(port, words)): port,
		words: {},
	} {
		server := httptest.NewServer(connect.NewUnaryHandler("/a/b",
			func(context.Context, *connect.Request[shoalv1.Cause]) (*connect.Response[shoalv1.Cause], error) {
				return nil, rpcerr.New(connect.CodeFailedPrecondition, sent)
			}))
		c := connect.NewClient[shoalv1.Cause, shoalv1.Cause](server.Client(), server.URL+"/a/b")
		_, err := c.CallUnary(t.Context(), connect.NewRequest(&shoalv1.Cause{}))
		server.Close()
		if got := Error(err); got != want || !strings.HasSuffix(err.Error(), sent.Error()) {
			t.Errorf("%v has the cause %q, want %q", err, got, want)
		}
	}
}
