package control

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// reportOf is a report of a node of this version.
func reportOf(n *simNode) *shoalv1.ReportRequest {
	return &shoalv1.ReportRequest{Node: n.node.ID, Addr: n.node.Addr.String(), TasksKnown: true,
		ControlPort: int32(n.node.ControlPort), GossipPort: int32(n.node.GossipPort), Level: state.Level}
}

// leadAnew starts a large cluster of a manager and two workers, in which no node has reported to the leader yet.
func leadAnew(t *testing.T, firstReports time.Duration) (n, w, other *simNode) {
	n, w = newNode(t, "manager", spec.RoleManager), newNode(t, "worker", spec.RoleWorker)
	other = newNode(t, "other", spec.RoleWorker)
	for _, x := range []*simNode{n, w, other} {
		x.node.Level = state.Level
		x.start()
	}
	if _, err := n.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
		t.Fatal(err)
	}
	join(t, n, w)
	join(t, n, other)
	if err := createNetwork(n, "app"); err != nil {
		t.Fatal(err)
	}
	n.stop()
	n.tune.LargeAbove, n.tune.FirstReports = 1, firstReports
	n.start()
	leaderAmong(t, []*simNode{n})
	return n, w, other
}

func serviceOnWorker() *shoalv1.CreateServiceRequest {
	req := svc("web", 1, "app")
	req.Spec.Constraints = []string{"node.name==worker"}
	return req
}

// A worker that waits for a silent leader follows the new one as soon as that has a task for it.
func TestNewLeaderCallsNodesWithNews(t *testing.T) {
	t.Parallel()
	for name, client := range map[string]func(*simNode) connect.HTTPClient{
		"forwarded": func(w *simNode) connect.HTTPClient { return w.client },
		"shortcut":  func(w *simNode) connect.HTTPClient { return w.fwd.Shortcut(w.client) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, w, other := leadAnew(t, 1)
			waiting := make(chan struct{}, 1)
			var old string
			old = fakeManager(t, func() string { return old }, func(_ http.ResponseWriter, r *http.Request) {
				leader.Wake(waiting)
				<-r.Context().Done()
			})
			w.sees = []string{old}
			w.fwd.findLeader(testCtx(t), nil)
			replaced, untouched := w.fwd.Replaced(), other.fwd.Replaced()
			ctx, reported := testCtx(t), make(chan error, 1)
			go func() {
				_, err := rpc.NewControlClient(client(w), "http://shoal").Report(ctx, reportOf(w))
				reported <- err
			}()
			select {
			case <-waiting:
			case err := <-reported:
				t.Fatalf("the report didn't wait for the old leader: %v", err)
			}
			n.createService(serviceOnWorker())
			if err := <-reported; err != nil {
				t.Fatalf("the report didn't reach the new leader: %v", err)
			}
			select {
			case <-replaced:
			default:
				t.Error("the worker's stream stays with the old leader")
			}
			select {
			case <-untouched:
				t.Error("the leader called a node without news")
			default:
			}
		})
	}
}

func TestOnlyManagersNameALeader(t *testing.T) {
	t.Parallel()
	w := newNode(t, "worker", spec.RoleWorker)
	w.start()
	for _, c := range []struct{ role, says, want string }{
		{spec.RoleWorker, "127.0.0.1:1", ""},
		{spec.RoleManager, "no address", ""},
		{spec.RoleManager, "127.0.0.1:1", "127.0.0.1:1"},
	} {
		p := peer.New(peer.Config{Credentials: credentials(t, testRoot, spec.NewID(), c.role)})
		t.Cleanup(p.Close)
		if err := (&herald{peer: p, addr: c.says}).call(testCtx(t), w.node); err != nil {
			t.Fatal(err)
		}
		if got, _ := w.fwd.findLeader(testCtx(t), nil); got != c.want {
			t.Errorf("a %s said %q, and the worker follows %q, want %q", c.role, c.says, got, c.want)
		}
	}
}

// A new leader answers for a service once that service's nodes have reported, whatever other nodes do.
func TestCallsWaitOnlyForTheirNodes(t *testing.T) {
	t.Parallel()
	n, w, _ := leadAnew(t, time.Hour)
	id := n.createService(serviceOnWorker()).Id
	var task string
	eventually(t, "the service has a task", func() error {
		n.mgr.fsm.read(func(s *state.State) {
			for _, x := range s.Tasks(state.TaskFilter{Service: id, Node: w.node.ID}) {
				task = x.ID
			}
		})
		if task == "" {
			return errors.New("it has none")
		}
		return nil
	})
	watch := func(req *shoalv1.WatchRequest) func(context.Context) error {
		return func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			stream, err := n.ctl.Watch(ctx, req)
			if err == nil {
				defer stream.Close()
				stream.Receive()
				err = stream.Err()
			}
			cancel() // before Close, which reads to the end
			return err
		}
	}
	services := func(refs ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := n.ctl.ListServices(ctx, &shoalv1.ListServicesRequest{Refs: refs})
			return err
		}
	}
	own := map[string]func(context.Context) error{
		"watch the service": watch(&shoalv1.WatchRequest{Services: []string{"web"}}),
		"watch the task":    watch(&shoalv1.WatchRequest{Tasks: []string{task}}),
		"list the service":  services("web"),
		"list its tasks": func(ctx context.Context) error {
			_, err := n.ctl.ListTasks(ctx, &shoalv1.ListTasksRequest{Service: "web"})
			return err
		},
	}
	waits := func(name string, call func(context.Context) error) {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if call(ctx) == nil {
			t.Errorf("%s: answered before its nodes have reported", name)
		}
	}
	for name, call := range own {
		waits(name, call)
	}
	if _, err := n.as(w.node.ID, spec.RoleWorker).Report(testCtx(t), reportOf(w)); err != nil {
		t.Fatal(err)
	}
	ctx := testCtx(t)
	for name, call := range own {
		if err := call(ctx); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	waits("list all services", services())
	waits("watch the nodes, too",
		watch(&shoalv1.WatchRequest{Services: []string{"web"}, Nodes: &shoalv1.ListNodesRequest{}}))
}
