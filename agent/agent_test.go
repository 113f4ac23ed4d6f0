package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/plane/ingress/ingresstest"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/leaktest"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
	"github.com/shoalnet/shoal/overlay/overlaytest"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip/viptest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// leftTasks is a runtime that has the tasks of an earlier agent, and runs no others.
type leftTasks struct {
	runtime.Runtime
	have sync.Map // runtime.Status by ID
}

func (l *leftTasks) add(id string, state runtime.State) {
	l.have.Store(id, runtime.Status{ID: id, Name: id, State: state})
}

func (l *leftTasks) has(id string) bool {
	_, ok := l.have.Load(id)
	return ok
}

func (l *leftTasks) List(context.Context) (out []runtime.Status, _ error) {
	for _, st := range l.have.Range {
		out = append(out, st.(runtime.Status))
	}
	return out, nil
}

func (l *leftTasks) Remove(_ context.Context, id string) error {
	l.have.Delete(id)
	return nil
}

func (*leftTasks) Events(context.Context) <-chan runtime.Event { return nil }
func (*leftTasks) Faults() map[string]string                   { return nil }

// testAgent is an agent on fakes, with the API's clients.
type testAgent struct {
	t     *testing.T
	cfg   Config
	tasks *leftTasks
	local rpc.LocalClient
	ctl   rpc.ControlClient
	stop  func()
}

func newAgent(t *testing.T, name string) *testAgent {
	cfg := testConfig(t)
	cfg.NodeName, cfg.ControlPort, cfg.GossipPort, cfg.AdvertiseAddr, cfg.Version = name, porttest.Free(t), porttest.Free(t), "127.0.0.1", "test"
	a := &testAgent{t: t, tasks: &leftTasks{}}
	cfg.Runtime, cfg.Overlay, cfg.VIP, cfg.Ingress = a.tasks, overlaytest.NewFake(netip.MustParseAddr("127.0.0.1"), 1500), &viptest.Fake{}, ingresstest.NewFake()
	cfg.Cleanup = func() error { return nil }
	cfg.HostRoutes = func() []netip.Prefix { return nil }
	cfg.Upstreams = func() []netip.AddrPort { return nil }
	cfg.SearchDomains = func() []string { return nil }
	a.cfg = cfg
	client := peer.UnixClient(cfg.Socket)
	a.local = rpc.NewLocalClient(client, "http://shoal")
	a.ctl = rpc.NewControlClient(client, "http://shoal")
	t.Cleanup(func() {
		if a.stop != nil {
			a.stop()
		}
		client.CloseIdleConnections()
	})
	return a
}

func (a *testAgent) start() {
	a.t.Helper()
	ag, err := New(a.cfg)
	if err != nil {
		a.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := ag.Run(ctx); err != nil {
			a.t.Errorf("%s: %v", a.cfg.NodeName, err)
		}
	})
	a.stop = func() {
		cancel()
		wg.Wait()
		a.stop = nil
	}
	a.await("the agent answers", func() error { _, err := a.info(); return err })
}

func (a *testAgent) await(what string, fn func() error) {
	a.t.Helper()
	var err error
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if err = fn(); err == nil {
			return
		}
	}
	a.t.Fatalf("%s: %s: %v", a.cfg.NodeName, what, err)
}

func (a *testAgent) info() (*shoalv1.InfoResponse, error) {
	return a.local.Info(context.Background(), &shoalv1.InfoRequest{})
}

// doctor returns a line for each finding.
func (a *testAgent) doctor() string {
	a.t.Helper()
	r, err := a.local.Doctor(a.t.Context(), &shoalv1.DoctorRequest{})
	if err != nil {
		a.t.Fatal(err)
	}
	var out strings.Builder
	for _, c := range r.GetChecks() {
		fmt.Fprintf(&out, "%s %s: %s (%s)\n", c.GetStatus(), c.GetName(), c.GetMessage(), c.GetHint())
	}
	return out.String()
}

func (a *testAgent) init(change ...func(*shoalv1.InitRequest)) error {
	r := &shoalv1.InitRequest{DataPathPort: 21789, Unencrypted: true}
	for _, c := range change {
		c(r)
	}
	_, err := a.local.Init(context.Background(), r)
	return err
}

// TestAgentLife: a node makes a cluster, is restarted, refuses to enter another,
// is not let go as the last one, and leaves nothing behind.
func TestAgentLife(t *testing.T) {
	a := newAgent(t, "n1")
	// What an init that was cut short by the agent's death leaves: a new one
	// must not stumble over it.
	raft := control.RaftDir(a.cfg.DataDir)
	if err := errors.Join(os.MkdirAll(raft, 0o700), os.WriteFile(filepath.Join(raft, "log.db"), []byte("half"), 0o600)); err != nil {
		t.Fatal(err)
	}
	a.start()
	ctx := context.Background()
	_, err := a.ctl.ListNodes(ctx, &shoalv1.ListNodesRequest{})
	if connect.CodeOf(err) != connect.CodeFailedPrecondition || !strings.Contains(err.Error(), "shoal init") {
		t.Errorf("in no cluster: %v", err)
	}
	for name, k := range map[string]struct {
		call func() error
		want string
	}{
		"pool":           {func() error { return a.init(func(r *shoalv1.InitRequest) { r.AddressPools = []string{"10"} }) }, `address pool "10"`},
		"data path port": {func() error { return a.init(func(r *shoalv1.InitRequest) { r.DataPathPort = 80 }) }, "data path port 80 is out of range"},
		"address":        {func() error { return a.init(func(r *shoalv1.InitRequest) { r.ListenAddr = "192.0.2.1" }) }, "is not one of this machine's"},
		"interface":      {func() error { return a.init(func(r *shoalv1.InitRequest) { r.AdvertiseAddr = "nosuchif0" }) }, "neither an address nor an interface"},
		"leave":          {func() error { _, err := a.local.Leave(ctx, &shoalv1.LeaveRequest{}); return err }, "in no cluster"},
		"join nobody":    {func() error { _, err := a.local.Join(ctx, &shoalv1.JoinRequest{}); return err }, "no manager address given"},
		"join as a boss": {func() error {
			_, err := a.local.Join(ctx, &shoalv1.JoinRequest{Remote: "127.0.0.1", Role: "boss"})
			return err
		}, `role "boss"`},
		"subnet size": {func() error { return a.init(func(r *shoalv1.InitRequest) { r.SubnetSize = 99 }) }, "99"},
	} {
		if err := k.call(); err == nil || !strings.Contains(err.Error(), k.want) {
			t.Errorf("%s: %v, want %q", name, err, k.want)
		}
	}
	var wg sync.WaitGroup
	for range 2 { // as people look while it goes on
		wg.Go(func() {
			for range 50 {
				_, _ = a.info()
			}
		})
	}
	if err := a.init(); err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	was, err := a.info()
	if err != nil || was.Cluster == "" || was.Node.Role != spec.RoleManager || was.Node.Number != 1 {
		t.Fatalf("info %v, %v", was, err)
	}
	if err := a.init(); err == nil || !strings.Contains(err.Error(), "already in cluster "+was.Cluster) {
		t.Errorf("a second init: %v", err)
	}

	a.stop()
	a.start()
	a.await("leads again", func() error {
		_, err := a.ctl.CreateNetwork(ctx, &shoalv1.CreateNetworkRequest{Name: "app"})
		return err
	})
	if now, err := a.info(); err != nil || now.Cluster != was.Cluster || now.Node.Id != was.Node.Id || now.Node.Number != 1 {
		t.Errorf("after a restart: %v, %v", now, err)
	}

	_, err = a.local.Leave(ctx, &shoalv1.LeaveRequest{})
	if connect.CodeOf(err) != connect.CodeFailedPrecondition || !strings.Contains(err.Error(), "--force") {
		t.Errorf("the last one leaves: %v", err)
	}
	if _, err := a.local.Leave(ctx, &shoalv1.LeaveRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	if now, err := a.info(); err != nil || now.Cluster != "" || now.Node.Id == was.Node.Id {
		t.Errorf("after leave: %v, %v", now, err)
	}
	for _, f := range []string{"raft", "gossip", "assignment.json"} {
		if _, err := os.Stat(filepath.Join(a.cfg.DataDir, f)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is left: %v", f, err)
		}
	}
	if err := a.init(); err != nil { // and on to a new life
		t.Errorf("init after leave: %v", err)
	}
}

// TestAgentJoin: a second node joins as a worker, is made a manager and a worker
// again, and is sent away while its agent runs.
func TestAgentJoin(t *testing.T) {
	a, b := newAgent(t, "n1"), newAgent(t, "n2")
	a.start()
	if err := a.init(); err != nil {
		t.Fatal(err)
	}
	b.start()
	ctx := context.Background()
	remote := func(x *testAgent) string {
		i, err := x.info()
		if err != nil {
			t.Fatal(err)
		}
		return netip.AddrPortFrom(netip.MustParseAddr(i.Node.Addr), uint16(i.Node.ControlPort)).String()
	}
	tok, err := a.ctl.ShowToken(ctx, &shoalv1.ShowTokenRequest{Role: spec.RoleWorker})
	if err != nil {
		t.Fatal(err)
	}
	token := tok.Token
	free := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(porttest.Free(t))).String()
	_, err = b.local.Join(ctx, &shoalv1.JoinRequest{Remote: free, Token: token})
	if connect.CodeOf(err) != connect.CodeUnavailable || !strings.Contains(err.Error(), "no manager answers at "+free) {
		t.Errorf("join of nobody: %v", err)
	}
	if _, err := b.local.Join(ctx, &shoalv1.JoinRequest{Remote: remote(a), Token: token}); err != nil {
		t.Fatal(err)
	}
	was, err := b.info()
	if err != nil || was.Node.Role != spec.RoleWorker || was.Node.Number != 2 {
		t.Fatalf("info %v, %v", was, err)
	}
	for _, role := range []string{spec.RoleManager, spec.RoleWorker} {
		if _, err := a.ctl.UpdateNode(ctx, &shoalv1.UpdateNodeRequest{Ref: "n2", Role: &role}); err != nil {
			t.Fatal(err)
		}
		b.await("is a "+role, func() error {
			if i, err := b.info(); err != nil || i.Node.Role != role {
				return errors.New(i.GetNode().GetRole())
			}
			return nil
		})
	}
	if _, err := a.ctl.RemoveNode(ctx, &shoalv1.RemoveNodeRequest{Ref: "n2", Force: true}); err != nil {
		t.Fatal(err)
	}
	b.await("left", func() error {
		if i, err := b.info(); err != nil || i.Cluster != "" {
			return errors.New("still in " + i.GetCluster())
		}
		return nil
	})
}

var namesStray = regexp.MustCompile(`(?m)^error tasks: .*in no cluster.*: t1 \('shoal leave --force'`)

// TestStrays: an agent whose data directory was lost says what runs on of before, which
// no manager knows of, and ends it when it is told to.
func TestStrays(t *testing.T) {
	a := newAgent(t, "n1")
	a.tasks.add("t1", runtime.Running)
	a.tasks.add("t2", runtime.Exited)
	cleaned := 0
	a.cfg.Cleanup = func() error { cleaned++; return nil }
	a.start()
	ctx := context.Background()
	if d := a.doctor(); !namesStray.MatchString(d) {
		t.Errorf("doctor says\n%s", d)
	}
	if _, err := a.local.Leave(ctx, &shoalv1.LeaveRequest{}); err == nil || !strings.Contains(err.Error(), "in no cluster") {
		t.Errorf("leave without force: %v", err)
	}
	if !a.tasks.has("t1") {
		t.Error("leave without force removed t1")
	}
	if _, err := a.local.Leave(ctx, &shoalv1.LeaveRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	if a.tasks.has("t1") {
		t.Error("leave with force kept t1")
	}
	if d := a.doctor(); strings.Contains(d, "error tasks") || cleaned != 1 {
		t.Errorf("cleaned %d times, and doctor says\n%s", cleaned, d)
	}
}

// slowList is a runtime whose first list waits until it is released.
type slowList struct {
	*leftTasks
	asked   atomic.Bool
	release chan struct{}
}

func (s *slowList) List(ctx context.Context) ([]runtime.Status, error) {
	if !s.asked.Swap(true) {
		<-s.release
	}
	return s.leftTasks.List(ctx)
}

// An agent that starts looks for strays, and doctor must name them meanwhile.
func TestStraysAreNamedBesideAnotherLook(t *testing.T) {
	a := newAgent(t, "n1")
	a.tasks.add("t1", runtime.Running)
	slow := &slowList{leftTasks: a.tasks, release: make(chan struct{})}
	defer close(slow.release)
	a.cfg.Runtime = slow
	a.start()
	a.await("the agent looks for strays", func() error {
		if !slow.asked.Load() {
			return errors.New("it hasn't listed the tasks")
		}
		return nil
	})
	if d := a.doctor(); !namesStray.MatchString(d) {
		t.Errorf("doctor says\n%s", d)
	}
}

// TestEnter: who looks at a node in no cluster, as each agent does that starts, is no
// reason to refuse an init; another init is.
func TestEnter(t *testing.T) {
	a := &Agent{}
	a.mu.Lock()
	go func() {
		time.Sleep(50 * time.Millisecond) // it looks
		a.mu.Unlock()
	}()
	if err := a.enter(t.Context()); err != nil {
		t.Errorf("beside one that looks: %v", err)
	}
	if err := a.enter(t.Context()); connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("beside another: %v", err)
	}
	a.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.enter(ctx); err == nil {
		t.Error("entered without the lock")
	}
}
