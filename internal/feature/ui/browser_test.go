package ui

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/internal/feature/ui/uitest"
	"github.com/shoalnet/shoal/internal/testkit/slowtest"
	"github.com/shoalnet/shoal/spec"
)

// markup has to stay text, and must not make a page wider.
var markup = `"></script><img src=x onerror=alert(1)>` + strings.Repeat("W", 80)

// TestBrowser looks at a large cluster in Chromium: see web/test/large.mjs.
func TestBrowser(t *testing.T) {
	slowtest.Skip(t)
	// With the race detector, a list of all tasks can take longer than the usual bound.
	usual := askTimeout
	askTimeout = time.Minute
	t.Cleanup(func() { askTimeout = usual })
	f, s, b := serve(t)
	argv := uitest.Command(t, "web", "large.mjs", "SHOAL_PAGE="+b.url+"/#code="+s.Code(), "SHOAL_MARKUP="+markup)
	f.do(f.grow)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	go func() {
		select {
		case f.events <- &shoalv1.Event{Type: "service", Action: "update", Name: markup, Attributes: map[string]string{markup: markup}}:
		case <-ctx.Done():
		}
	}()
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Error(err)
	}
}

// grow makes 1,000 nodes, of which 50 are down, and 10,000 services. The first object of each kind
// has markup in its texts.
func (f *fake) grow() {
	for i := range 1000 {
		n := node(fmt.Sprint("node", i))
		if i >= 950 {
			n.Status = spec.NodeDown
		}
		f.nodes = append(f.nodes, n)
	}
	replicas := int32(1)
	if os.Getenv("SHOAL_TEST_LONG") != "" {
		replicas = 5
	}
	for i := range 10_000 {
		s := service(fmt.Sprint("service", i), replicas, replicas)
		s.Spec.Networks = []*shoalv1.NetworkAttachment{{Network: "net"}}
		f.services = append(f.services, s)
		for slot := range replicas {
			f.tasks = append(f.tasks, task(fmt.Sprint("t", len(f.tasks)), s.Id, slot+1, fmt.Sprint("node", len(f.tasks)%950), spec.TaskRunning))
		}
	}
	f.networks = []*shoalv1.Network{{Id: "net", Name: markup, Driver: "overlay"}}
	f.checks = []*shoalv1.DoctorResponse_Check{{Name: "disk", Status: problems.LevelWarn, Message: markup, Hint: "run 'shoal " + markup + "'"}}
	n, s, t := f.nodes[0], f.services[0], f.tasks[0]
	n.Name, n.Build, n.Labels = markup, markup, map[string]string{"zone": markup}
	s.Spec.Labels = map[string]string{spec.LabelStack: markup}
	f.volumes.Copies = []*shoalv1.VolumeCopy{{Name: markup, Node: "node1", NodeName: "node1", Stack: markup}}
	s.Spec.Name, s.Spec.Task.Command = markup, []string{markup, markup}
	s.UpdateStatus = &shoalv1.UpdateStatus{State: spec.UpdatePaused, Message: markup}
	s.Spec.Routes = []*shoalv1.Route{{Host: "shop.test", Port: 80}}
	s.Canary = &shoalv1.Canary{State: spec.CanaryRunning, Percent: 10, Target: 10, Spec: s.GetSpec()}
	t.Name, t.Status.Message, t.Status.Health = markup, markup, spec.HealthUnhealthy
}

func (f *fake) Examine(ctx context.Context, req *shoalv1.DoctorRequest) (*shoalv1.DoctorResponse, error) {
	return f.Doctor(ctx, req)
}

func (*fake) Requests(context.Context, *shoalv1.RequestsRequest) (*shoalv1.RequestsResponse, error) {
	return &shoalv1.RequestsResponse{Minutes: []*shoalv1.RequestsResponse_Minute{{Age: 59, Accepted: 1}, {Age: 60, Accepted: 1}}}, nil
}

func (*fake) Kernel(context.Context, *shoalv1.KernelRequest) (*shoalv1.KernelResponse, error) {
	return &shoalv1.KernelResponse{Servers: []*shoalv1.KernelResponse_Server{{Network: "net", Vip: markup}}}, nil
}

func (*fake) Flows(context.Context, *shoalv1.FlowsRequest) (*shoalv1.FlowsResponse, error) {
	return &shoalv1.FlowsResponse{Flows: []*shoalv1.Flow{{Network: "net", Src: markup, Server: markup, Connections: 1}}}, nil
}

func (*fake) Stats(context.Context, *shoalv1.StatsRequest) (*shoalv1.StatsResponse, error) {
	return &shoalv1.StatsResponse{Drops: []*shoalv1.StatsResponse_Drop{{Network: markup, Reason: markup, Packets: 1}}}, nil
}

func (*fake) Logs(ctx context.Context, req *shoalv1.LogsRequest, stream rpc.ServerStream[shoalv1.LogsResponse]) error {
	err := stream.Send(&shoalv1.LogsResponse{Line: []byte(markup + "\xff\n"), AtNs: time.Now().UnixNano()})
	if req.Follow {
		<-ctx.Done()
	}
	return err
}
