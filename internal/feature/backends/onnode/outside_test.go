package onnode

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// viewWith returns a View whose servers have the ports 1, 2 and so on, and these verdicts of the leader.
func viewWith(health ...string) *spec.View {
	s := spec.Service{ID: "db", Outside: &spec.Outside{}}
	s.Spec.Networks = []spec.NetworkAttachment{{Network: "app"}}
	for i, h := range health {
		s.Outside.Servers = append(s.Outside.Servers, spec.OutsideServer{
			Backend: fmt.Sprint("192.0.2.7:", i+1), Addr: netip.MustParseAddr("192.0.2.7"), Port: uint16(i + 1), Health: h,
			StandIns: []spec.StandIn{{Network: "app", Addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 2)})}},
		})
	}
	return &spec.View{Services: []spec.Service{s},
		Networks: []spec.Network{{ID: "app", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}}}
}

// running returns a Watcher on a node that reaches only port 1.
func running(t *testing.T, a *assignment.Assignment) *Watcher {
	t.Helper()
	w := New(Config{Assignment: func() *assignment.Assignment { return a }, Changed: func() {},
		Dial: func(_ context.Context, to netip.AddrPort) (net.Conn, error) {
			if time.Sleep(100 * time.Millisecond); to.Port() != 1 {
				return nil, syscall.EHOSTUNREACH
			}
			c, _ := net.Pipe()
			return c, nil
		}})
	var wg sync.WaitGroup
	wg.Go(func() { w.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return w
}

func TestReportHasTheFirstChecks(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := running(t, nil)
		w.Follow(viewWith(spec.BackendDown, spec.BackendUp, spec.BackendDown))
		if err := w.Applied(t.Context(), func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		var req shoalv1.ReportRequest
		w.Report(&req)
		if !slices.Equal(req.GetReachedBackends(), []string{"192.0.2.7:1"}) || len(req.GetFaults()) != 1 ||
			req.GetFaults()[0].GetMessage() != "can't reach backend 192.0.2.7:2: no route to host" {
			t.Errorf("the report is %v, want port 1 as reached, and a fault for port 2", &req)
		}
	})
}

func TestLargeClusterFollowsTheLeader(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const nodes = 1000
		a := &assignment.Assignment{}
		a.Large, a.Nodes, a.Hosts = true, make([]spec.Node, nodes), map[string][]string{"app": make([]string, nodes)}
		w, at := running(t, a), netip.MustParseAddrPort("192.0.2.7:1")
		if w.Follow(viewWith(spec.BackendUp)); w.Pending() {
			t.Error("the node waits for a check that may be 20 s away")
		}
		time.Sleep(backends.IntervalFor(nodes) + time.Second)
		w.Follow(viewWith(spec.BackendUp))
		if v, _ := w.Verdict(at); !v.Up {
			t.Errorf("the verdict is %+v, want up", v)
		}
		w.Follow(viewWith(spec.BackendDown))
		if v, checked := w.Verdict(at); checked {
			t.Errorf("the node keeps %+v after the leader's news", v)
		}
	})
}
