package trace

import (
	"context"
	"strconv"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestDestination(t *testing.T) {
	for _, c := range []struct{ in, name, proto, fault string }{
		{"web:80", "web:80", "tcp", ""},
		{"web", "web:0", "tcp", ""},
		{"web:53/UDP", "web:53", "udp", ""},
		{"web/icmp", "web:0", "icmp", ""},
		{"10.0.1.7:80", "10.0.1.7:80", "tcp", ""},
		{"fd00::7", "fd00::7:0", "tcp", ""},
		{"[fd00::7]:80", "fd00::7:80", "tcp", ""},
		{"web:x", "", "", "port after ':'"},
		{"web:0", "", "", "port after ':'"},
		{"web:65536", "", "", "port after ':'"},
		{"web:80/x", "", "", "protocol after '/'"},
		{":80", "", "", "name a task"},
		{"", "", "", "name a task"},
	} {
		name, port, proto, err := Destination(c.in)
		if c.fault != "" {
			if err == nil || !strings.Contains(err.Error(), c.fault) {
				t.Errorf("%q: error %v, want %q", c.in, err, c.fault)
			}
			continue
		}
		if got := name + ":" + strconv.Itoa(int(port)); err != nil || got != c.name || proto != c.proto {
			t.Errorf("%q: %s %s %v", c.in, got, proto, err)
		}
	}
}

// TestRun: what a trace says of a cluster whose nodes answer as here.
func TestRun(t *testing.T) {
	task := func(name, service, node, addr, state, net string) *shoalv1.Task {
		x := &shoalv1.Task{Id: "id" + name, Name: name, Service: service, Node: node, Status: &shoalv1.TaskStatus{State: state}}
		if net != "" {
			x.Attachments = []*shoalv1.Attachment{{Network: net, Addrs: []string{addr}}}
		}
		return x
	}
	c := Cluster{
		Tasks:    []*shoalv1.Task{task("client", "", "n1", "10.0.1.10", "running", "app"), task("old", "", "n1", "", "failed", "app"), task("alone", "", "n1", "", "running", ""), task("web.1", "w", "n2", "10.0.1.3", "running", "app"), task("web.2", "w", "n3", "10.0.1.4", "running", "app")},
		Services: []*shoalv1.Service{{Id: "w", Spec: &shoalv1.ServiceSpec{Name: "web", Networks: []*shoalv1.NetworkAttachment{{Network: "app"}}}, Vips: []*shoalv1.VIPs{{Network: "app", Addrs: []string{"10.0.1.2"}}}}},
		Nodes:    []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Addr: "192.0.2.1", Status: "ready"}, {Id: "n2", Name: "node2", Addr: "192.0.2.2", Status: "ready"}, {Id: "n3", Name: "node3", Addr: "192.0.2.3", Status: "down"}},
		Walk: func(_ context.Context, node string, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
			if node == "n2" {
				return &shoalv1.TraceResponse{End: Delivered, Task: "idweb.1"}, nil
			}
			choices := uint32(0)
			if req.Dst == "10.0.1.2" {
				choices = 2
			}
			to := []string{"3", "4"}[req.Pick]
			return &shoalv1.TraceResponse{End: Tunnel, Choices: choices, Dst: "10.0.1." + to, DstPort: req.DstPort, Src: "10.0.1.10", Tunnel: &shoalv1.TraceTunnel{To: "192.0.2." + []string{"2", "3"}[req.Pick]}}, nil
		},
	}
	for _, x := range []struct{ from, to, want string }{
		{"client", "web:80", "fails for 1 of 2 replicas of web; web.2: lost: node3 is down"},
		{"client", "web.1:80", "reaches web.1 at node2"},
		{"client", "nothere", "nothere doesn't resolve"},
		{"client", "old", "task old has ended"},
		{"old", "web", "task old has ended"},
		{"alone", "web:80", "alone and web share no network, so they are isolated and the name doesn't resolve (alone: none; web: app)"},
		{"203.0.113.9", "web:80", "203.0.113.9 is outside of the cluster"},
	} {
		r, err := Run(t.Context(), c, x.from, x.to)
		if err != nil || !strings.HasPrefix(r.Verdict, x.want) || r.Reaches != strings.HasPrefix(x.want, "reaches") || !r.Reaches && r.Hint == "" {
			t.Errorf("%s to %s: %+v %v, want %q", x.from, x.to, r, err, x.want)
		}
	}
	// The node can't probe, but has reported the path.
	c.Nodes[0].Unreached = []string{"node2"}
	if r, err := Run(t.Context(), c, "client", "web.1:80"); err != nil || r.Reaches || !strings.Contains(r.Verdict, "4789/udp) between node1 and node2 is blocked") {
		t.Errorf("a reported path: %+v %v", r, err)
	}
	// A probe is newer than the report.
	c.Probe = func(context.Context, string, *shoalv1.ProbeRequest) (*shoalv1.ProbeResponse, error) {
		return &shoalv1.ProbeResponse{}, nil
	}
	if r, err := Run(t.Context(), c, "client", "web.1:80"); err != nil || !r.Reaches {
		t.Errorf("a path that works again: %+v %v", r, err)
	}
	if _, err := Run(t.Context(), c, "nobody", "web"); err == nil || !strings.Contains(err.Error(), "nobody is no task") {
		t.Errorf("unknown source: %v", err)
	}
}
