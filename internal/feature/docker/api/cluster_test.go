package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	moby "github.com/moby/moby/client"

	shoalagent "github.com/shoalnet/shoal/agent"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/fleet"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
	"github.com/shoalnet/shoal/spec"
)

// digest is that of every image in the registry.
var digest = "sha256:" + strings.Repeat("ab", 32)

// boxRegistry has the images whose names start with box.
type boxRegistry struct{ uncalled }

// uncalled stands for the methods that the tests don't reach.
type uncalled = runtime.Images

func (boxRegistry) Health(context.Context) (string, error)          { return "test", nil }
func (boxRegistry) Images(context.Context) ([]runtime.Image, error) { return nil, nil }

func (boxRegistry) Resolve(_ context.Context, image, _ string) (string, error) {
	if !strings.HasPrefix(familiar(image), "box") {
		return "", runtime.ErrNoImage
	}
	return image + "@" + digest, nil
}

// testNode is Docker's own client at the API of a real agent, whose kernel and programs are fakes.
type testNode struct {
	*moby.Client
	t    *testing.T
	own  *client.Client
	addr netip.AddrPort // of the control port
	code atomic.Int32   // the status code of the last response
}

// statusWriter records the status code of a response.
type statusWriter struct {
	http.ResponseWriter
	code *atomic.Int32
}

func (w statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w statusWriter) WriteHeader(code int) {
	w.code.Store(int32(code))
	w.ResponseWriter.WriteHeader(code)
}

var loopback = netip.MustParseAddr("127.0.0.1")

// newNode starts an agent that is in no cluster. A name also finds an object whose random ID starts with it, so the
// names that a test expects to be missing have a hyphen or many letters.
func newNode(t *testing.T, name string) *testNode {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	dir, err := os.MkdirTemp("", "api") // t.TempDir can be too long for a socket
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	cfg := fleet.Config{Dir: dir, Log: log, Images: boxRegistry{}, ControlPort: porttest.Free(t), GossipPort: porttest.Free(t)}
	cfg.Equip = func(c *shoalagent.Config) {
		c.EncryptionPort, c.WireGuard = spec.DefaultEncryptionPort, func() error { return nil }
	}
	agent, err := fleet.New(name, loopback, cfg)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := agent.Run(ctx); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}()
	n := &testNode{t: t, own: client.New(agent.Socket), addr: netip.AddrPortFrom(loopback, uint16(cfg.ControlPort))}
	t.Cleanup(func() { cancel(); <-done })
	handler := New(n.own, "1.2.3", log)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/swarm/") { // an answer on a hijacked connection would bypass statusWriter
			w = struct{ http.ResponseWriter }{w}
		}
		handler.ServeHTTP(statusWriter{w, &n.code}, r)
	}))
	t.Cleanup(server.Close)
	n.Client, err = moby.New(moby.WithHost("tcp://" + server.Listener.Addr().String()))
	must(t, err)
	t.Cleanup(func() { n.Close() })
	n.await("the agent answers", func() error { return errOf(n.Info(ctx, moby.InfoOptions{})) })
	return n
}

// newManager starts the only node of a cluster, n-1. The test runs in parallel with others.
func newManager(t *testing.T) *testNode {
	t.Helper()
	t.Parallel()
	n := newNode(t, "n-1")
	must(t, errOf(n.SwarmInit(t.Context(), moby.SwarmInitOptions{})))
	n.await("the cluster has this build's level", func() error {
		m, err := New(n.own, "", nil).info(t.Context())
		if err == nil && m.ClusterLevel < levels.Current {
			return fmt.Errorf("feature level %d", m.ClusterLevel)
		}
		return err
	})
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

// await waits until a check passes.
func (n *testNode) await(what string, check func() error) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	for err := check(); err != nil; err = check() {
		if !sleep.For(ctx, 10*time.Millisecond) {
			n.t.Fatalf("%s: %v", what, err)
		}
	}
}

// succeeds checks that the last request had no error, and its status code.
func (n *testNode) succeeds(code int, err error) {
	n.t.Helper()
	if got := int(n.code.Load()); err != nil || got != code {
		n.t.Fatalf("status %d, %v; want %d", got, err, code)
	}
}

// fails checks the status code and the error of the last request.
func (n *testNode) fails(code int, text string, err error) {
	n.t.Helper()
	if got := int(n.code.Load()); err == nil || got != code || !strings.Contains(err.Error(), text) {
		n.t.Errorf("status %d, %v; want %d with %q", got, err, code, text)
	}
}

// sameJSON checks that two values are the same to a client.
func sameJSON(t *testing.T, what string, got, want any) {
	t.Helper()
	a, err := json.Marshal(got)
	b, other := json.Marshal(want)
	if must(t, errors.Join(err, other)); string(a) != string(b) {
		t.Errorf("%s:\n got %s\nwant %s", what, a, b)
	}
}

// filter returns the filters of a text like "name=web label=a=b".
func filter(text string) moby.Filters {
	out := moby.Filters{}
	for _, f := range strings.Fields(text) {
		key, value, _ := strings.Cut(f, "=")
		out.Add(key, value)
	}
	return out
}

// lists checks the sorted names that list returns for each filter. It also checks that an unknown filter fails.
func (n *testNode) lists(list func(moby.Filters) ([]string, error), want map[string]string) {
	n.t.Helper()
	for text, want := range want {
		names, err := list(filter(text))
		slices.Sort(names)
		if got := strings.Join(names, " "); err != nil || got != want {
			n.t.Errorf("filter %q: %q, %v; want %q", text, got, err, want)
		}
	}
	n.fails(http.StatusBadRequest, "invalid filter 'colour'", errOf(list(filter("colour=red"))))
}

func namesOf[T any](items []T, name func(T) string) (out []string) {
	for _, v := range items {
		out = append(out, name(v))
	}
	return out
}

// replicated returns the least that a client posts for a service.
func replicated(name string, replicas uint64) swarm.ServiceSpec {
	return swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "box:1"}},
	}
}

// create creates a service, and returns its ID.
func (n *testNode) create(s swarm.ServiceSpec) string {
	n.t.Helper()
	made, err := n.ServiceCreate(n.t.Context(), moby.ServiceCreateOptions{Spec: s})
	n.succeeds(http.StatusCreated, err)
	return made.ID
}

func (n *testNode) service(ref string) swarm.Service {
	n.t.Helper()
	got, err := n.ServiceInspect(n.t.Context(), ref, moby.ServiceInspectOptions{})
	n.succeeds(http.StatusOK, err)
	return got.Service
}

// running waits until a service has a number of running tasks, and returns them.
func (n *testNode) running(service string, want int) (tasks []swarm.Task) {
	n.t.Helper()
	n.await("tasks of "+service+" run", func() error {
		got, err := n.TaskList(n.t.Context(), moby.TaskListOptions{Filters: filter("service=" + service)})
		tasks = slices.DeleteFunc(slices.Clone(got.Items), func(t swarm.Task) bool {
			return t.Status.State != swarm.TaskStateRunning
		})
		if err == nil && len(tasks) != want {
			return fmt.Errorf("the tasks are %+v", got.Items)
		}
		return err
	})
	return tasks
}

// overlay creates an overlay network, and returns its ID.
func (n *testNode) overlay(name string, o moby.NetworkCreateOptions) string {
	n.t.Helper()
	o.Driver = "overlay"
	made, err := n.NetworkCreate(n.t.Context(), name, o)
	n.succeeds(http.StatusCreated, err)
	return made.ID
}
