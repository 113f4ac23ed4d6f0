package walk

import (
	"errors"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/trace"
)

// TestWrongRequests: whatever a node is asked, it answers with an error and not with a panic.
func TestWrongRequests(t *testing.T) {
	for _, c := range []struct {
		req  *shoalv1.TraceRequest
		want string
	}{
		{&shoalv1.TraceRequest{}, "is no IP address"},
		{&shoalv1.TraceRequest{Dst: "10.0.0.1"}, "is none of tcp, udp, sctp and icmp"},
		{&shoalv1.TraceRequest{Dst: "10.0.0.1", Protocol: "tcp", Src: "fd00::1"}, "the destination's family"},
		{&shoalv1.TraceRequest{Dst: "10.0.0.1", Protocol: "tcp", DstPort: 70000}, "greater than 65535"},
	} {
		_, err := Walker{}.Walk(t.Context(), c.req, trace.Node{})
		if !errors.Is(err, trace.ErrRequest) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.req, err, c.want)
		}
	}
	r, err := Walker{}.Walk(t.Context(), &shoalv1.TraceRequest{Dst: "10.0.0.1", Protocol: "tcp", Task: "x"}, trace.Node{})
	if err != nil || r.End != trace.Dropped || !strings.Contains(r.Reason, "no network namespace") {
		t.Errorf("a task that isn't here: %v %v", r, err)
	}
	if _, err := (Walker{}).Walk(t.Context(), &shoalv1.TraceRequest{Dst: "10.0.0.1", Protocol: "udp", Tunnel: &shoalv1.TraceTunnel{}}, trace.Node{}); err == nil {
		t.Error("a tunnel from nowhere is accepted")
	}
}
