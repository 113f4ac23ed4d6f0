package trace

import (
	"context"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

func TestPortsThatArePublishedElsewhere(t *testing.T) {
	c := Cluster{
		Nodes: []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Addr: "192.0.2.1", Status: "ready"}, {Id: "n2", Name: "node2", Addr: "192.0.2.2", Status: "ready"}},
		Services: []*shoalv1.Service{{Id: "w", Spec: &shoalv1.ServiceSpec{Name: "web"}, Ports: []*shoalv1.Port{
			{Published: 1, Protocol: "tcp", Addr: "127.0.0.1"}, {Published: 2, Protocol: "tcp", Floating: "public"}, {Published: 3, Protocol: "udp"},
		}}},
		Tasks: []*shoalv1.Task{{Id: "t", Name: "single", Node: "n1", Status: &shoalv1.TaskStatus{State: "running"}, Ports: []*shoalv1.Port{
			{Published: 4, Protocol: "tcp", Addr: "127.0.0.1"}, {Published: 5, Protocol: "tcp"},
		}}},
		Walk: func(_ context.Context, _ string, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
			if req.Dst == "127.0.0.1" {
				return &shoalv1.TraceResponse{End: Delivered}, nil
			}
			return &shoalv1.TraceResponse{End: Refused, Reason: "closed", Dst: req.Dst, Steps: []*shoalv1.TraceResponse_Step{{At: reserved.Input}}}, nil
		},
	}
	for _, x := range []struct{ from, to, want string }{
		{"203.0.113.9", "node1:1", "closed; service web publishes port 1 only at 127.0.0.1"},
		{"203.0.113.9", "node1:2", "closed; service web publishes port 2 only at the floating address public"},
		{"203.0.113.9", "node1:3", "closed; service web publishes port 3 only for UDP"},
		{"203.0.113.9", "node1:4", "closed; task single publishes port 4 only at 127.0.0.1"},
		{"203.0.113.9", "node2:5", "closed; task single publishes port 5 only on node1"},
		{"203.0.113.9", "node1:5", "closed"},
		{"203.0.113.9", "node1:6", "closed"},
		{"node1", "localhost:1", "reaches node1"},
		{"127.0.0.1", "127.0.0.1:1", "every node and task has the address 127.0.0.1"},
	} {
		if r, err := Run(t.Context(), c, x.from, x.to); err != nil || !strings.HasSuffix(r.Verdict, x.want) {
			t.Errorf("%s to %s: %+v %v, want %q", x.from, x.to, r, err, x.want)
		}
	}
}
