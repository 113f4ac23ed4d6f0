package trace

import (
	"context"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
)

// TestBlockedGossip: node1 takes node2 for dead, which the managers hear well. So node1 knows no replica there.
func TestBlockedGossip(t *testing.T) {
	task := func(name, service, node, addr string) *shoalv1.Task {
		return &shoalv1.Task{Id: "id" + name, Name: name, Service: service, Node: node, Desired: "running", Status: &shoalv1.TaskStatus{State: "running"},
			Attachments: []*shoalv1.Attachment{{Network: "app", Addrs: []string{addr}}}}
	}
	service := func(name, vip string) *shoalv1.Service {
		return &shoalv1.Service{Id: name, Spec: &shoalv1.ServiceSpec{Name: name, Networks: []*shoalv1.NetworkAttachment{{Network: "app"}}},
			Vips: []*shoalv1.VIPs{{Network: "app", Addrs: []string{vip}}}}
	}
	agentRuns := true
	c := Cluster{
		Tasks: []*shoalv1.Task{task("client", "", "n1", "10.0.1.10"), task("web.1", "web", "n2", "10.0.1.3"), task("db", "", "n2", "10.0.1.4"),
			task("api.1", "api", "n1", "10.0.1.6"), task("api.2", "api", "n2", "10.0.1.7")},
		Services: []*shoalv1.Service{service("web", "10.0.1.2"), service("api", "10.0.1.5")},
		Nodes:    []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Status: "ready"}, {Id: "n2", Name: "node2", Status: "ready"}},
		Walk: func(_ context.Context, _ string, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
			switch {
			case req.Resolve != "":
				return &shoalv1.TraceResponse{Resolved: true, Addrs: map[string][]string{"web": {"10.0.1.2"}, "api": {"10.0.1.5"}}[req.Resolve]}, nil
			case req.Dst == "10.0.1.5":
				return &shoalv1.TraceResponse{End: Delivered, Task: "idapi.1", Choices: 1}, nil
			}
			return &shoalv1.TraceResponse{End: Refused, Dst: req.Dst, Steps: []*shoalv1.TraceResponse_Step{{InNetwork: true}}}, nil
		},
		Probe: func(_ context.Context, node string, _ *shoalv1.ProbeRequest) (*shoalv1.ProbeResponse, error) {
			if node == "n2" && !agentRuns {
				return nil, connect.NewError(connect.CodeUnavailable, context.DeadlineExceeded)
			}
			return &shoalv1.ProbeResponse{Finding: findings.NoGossip("node1", "node2", 7946)}, nil
		},
	}
	const blocked = "gossip (7946/tcp and 7946/udp) between node1 and node2 is blocked"
	for _, to := range []string{"web:80", "db:80", "10.0.1.4:80", "api:80"} {
		r, err := Run(t.Context(), c, "client", to)
		if err != nil || !strings.Contains(r.Verdict, blocked) || !strings.HasPrefix(r.Hint, "open 7946") || r.Reaches != (to == "api:80") ||
			!r.Reaches && r.Cause.Code != cause.GossipBlocked {
			t.Errorf("to %s: %+v, %v", to, r, err)
		}
	}
	agentRuns = false
	if r, err := Run(t.Context(), c, "client", "web:80"); err != nil || !strings.HasSuffix(r.Verdict, blocked+", or node2 has just stopped") || r.Cause.Code != cause.NodesSilent {
		t.Errorf("to a node that doesn't answer calls: %+v, %v", r, err)
	}
}
