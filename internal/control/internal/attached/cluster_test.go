package attached

import (
	"context"
	"log/slog"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/control/internal/networks"
	"github.com/shoalnet/shoal/internal/control/internal/services"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// The IDs and names of the nodes.
const manager, worker, other = "manager", "worker", "other"

// store is a leader.Store with the real state machine, and without Raft.
type store struct {
	mu      sync.Mutex
	st      *state.State
	changed chan struct{}
	applied int  // commands that succeeded
	deposed bool // another manager leads
}

func (s *store) Read(fn func(*state.State)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.st)
}

func (s *store) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s *store) Propose(_ context.Context, c state.Command) (state.Result, error) {
	if err := s.Verify(); err != nil {
		return state.Result{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.st.Apply(s.st.Index()+1, c.Stamped(s.st.Level()))
	if r.Err == nil {
		s.applied++
	}
	close(s.changed)
	s.changed = make(chan struct{})
	return r, leader.ErrorOf(r)
}

func (s *store) Leads() bool { return !s.deposed }

func (s *store) Verify() error {
	if s.deposed {
		return leader.NotLeader()
	}
	return nil
}

func (s *store) Term() (context.Context, error) { return context.Background(), s.Verify() }

// cluster is a leader's Containers, with what the tests know of its state.
type cluster struct {
	*Containers
	*store
	t *testing.T
}

// inCluster runs a test in virtual time. The cluster has a manager and two workers that have just joined, a secret and a
// config, the networks of addNetworks, and on the network app the service web with the alias www.
func inCluster(t *testing.T, test func(*cluster)) {
	t.Helper()
	atLevel(t, levels.Current, test)
}

func atLevel(t *testing.T, level int, test func(*cluster)) {
	t.Helper()
	bubbletest.Run(t, func(t *testing.T) {
		s := &store{st: state.New(), changed: make(chan struct{})}
		h := &leader.Host{Store: s, Log: slog.New(slog.DiscardHandler)}
		c := &cluster{New(h, services.New(h, nil, nil, nil), networks.New(h, nil, func() []netip.Prefix { return nil })), s, t}
		c.apply(state.Command{InitCluster: &state.InitCluster{
			Cluster: state.Cluster{ID: "cluster", Pools: prefixes("10.0.0.0/16", "fd00::/48")}, DefaultNetwork: idOf(spec.DefaultNetwork), Level: level,
		}})
		for i, name := range []string{manager, worker, other} {
			n := spec.Node{ID: name, Name: name, Addr: netip.AddrFrom4([4]byte{198, 51, 100, byte(i + 1)}), ControlPort: 1, GossipPort: 2,
				Containers: true, Level: level, Created: time.Now().UnixMilli()}
			if name == manager {
				n.Role = spec.RoleManager
			}
			c.apply(state.Command{UpsertNode: &state.UpsertNode{Node: n}})
		}
		for _, kind := range []spec.BlobKind{spec.KindSecret, spec.KindConfig} {
			c.apply(state.Command{CreateBlob: &state.CreateBlob{Blob: spec.Blob{ID: idOf(string(kind)), Kind: kind, Name: "key", Data: []byte("x")}}})
		}
		c.addNetworks()
		c.addService(spec.ServiceSpec{Name: "web", Task: program(), Networks: []spec.NetworkAttachment{{Network: "app", Aliases: []string{"www"}}}})
		test(c)
	})
}

func (c *cluster) addNetworks() {
	labels := map[string]string{"team": "a"}
	for _, n := range []spec.Network{
		{Name: "app", Subnets: prefixes("10.0.8.0/24"), Labels: labels},
		{Name: "closed", Subnets: prefixes("10.0.9.0/24"), Unattachable: true},
		{Name: "posted", Asked: &spec.AskedNetwork{}},
		{Name: "posted-open", Asked: &spec.AskedNetwork{Attachable: true}},
		{Name: "lan", Driver: spec.DriverMacvlan, Subnets: prefixes("192.0.2.0/24"), Options: map[string]string{spec.OptParent: "eth0"}},
		{Name: "mine", Driver: spec.DriverBridge, Node: worker, Asked: &spec.AskedNetwork{}, Labels: labels},
		{Name: "theirs", Driver: spec.DriverBridge, Node: other},
	} {
		c.addNetwork(n)
	}
}

// idOf returns the ID of an object that the cluster or a manager has made.
func idOf(name string) string { return spec.DerivedID(name) }

func prefixes(all ...string) (out []netip.Prefix) {
	for _, p := range all {
		out = append(out, netip.MustParsePrefix(p))
	}
	return out
}

func program() spec.TaskSpec { return spec.TaskSpec{Container: spec.Container{Image: "app:1"}} }

var key = []spec.BlobRef{{Name: "key"}}

// apply carries out a manager's command.
func (c *cluster) apply(cmd state.Command) state.Result {
	c.t.Helper()
	r, err := c.Propose(c.t.Context(), cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

func (c *cluster) addNetwork(n spec.Network) {
	c.t.Helper()
	n.ID = idOf(n.Name)
	c.apply(state.Command{CreateNetwork: &state.CreateNetwork{Network: n}})
}

func (c *cluster) addService(s spec.ServiceSpec) {
	c.t.Helper()
	c.apply(state.Command{CreateService: &state.CreateService{ID: idOf("service " + s.Name), Spec: s}})
}

// addTask has a manager create a task, and returns its ID. Without a change, the task is on the network app, and waits
// for its start.
func (c *cluster) addTask(name, node string, change func(*state.CreateTask)) string {
	c.t.Helper()
	t := &state.CreateTask{ID: idOf(name), Name: name, Node: node, Spec: program(), Networks: on("app"), Later: true}
	if change != nil {
		change(t)
	}
	return c.apply(state.Command{CreateTask: t}).Task.ID
}

func on(network string) []spec.NetworkAttachment { return []spec.NetworkAttachment{{Network: network}} }

func (c *cluster) task(id string) spec.Task {
	c.t.Helper()
	t, ok := c.st.TaskByID(id)
	if !ok {
		c.t.Fatalf("there is no task %s", id)
	}
	return t
}

// An answer is what a call should return. The zero value means that the call is allowed.
type answer struct {
	code connect.Code
	text string // a part of the message
}

var allowed answer

func forbidden(text string) answer { return answer{connect.CodePermissionDenied, text} }
func invalid(text string) answer   { return answer{connect.CodeInvalidArgument, text} }
func missing(text string) answer   { return answer{connect.CodeNotFound, text} }
func taken(text string) answer     { return answer{connect.CodeAlreadyExists, text} }
func exhausted(text string) answer { return answer{connect.CodeResourceExhausted, text} }

// ask calls a handler and checks its answer, and that a refused call has changed nothing. It returns nil for a refusal.
func ask[Q, A any](c *cluster, want answer, handler func(context.Context, *Q) (*A, error), r *Q) *A {
	c.t.Helper()
	before := c.applied
	resp, err := handler(c.t.Context(), r)
	switch {
	case want == allowed && err != nil:
		c.t.Fatalf("the call was refused: %v", err)
	case want == allowed:
		return resp
	case err == nil || connect.CodeOf(err) != want.code || !strings.Contains(err.Error(), want.text):
		c.t.Fatalf("got %v, want %s with %q", err, want.code, want.text)
	case c.applied != before:
		c.t.Fatalf("the call has changed the state, and then failed: %v", err)
	}
	return nil
}

// A row is a node's request, as a change of one that is allowed, and the answer to it.
type row[R any] struct {
	name, node string
	change     func(R)
	want       answer
}

// each tries each row in a cluster of its own.
func each[R any](t *testing.T, rows []row[R], try func(*cluster, row[R])) {
	for _, r := range rows {
		t.Run(r.node+" "+r.name, func(t *testing.T) {
			inCluster(t, func(c *cluster) { try(c, r) })
		})
	}
}

// numbered returns so many different names.
func numbered(count int) (names []string) {
	for i := range count {
		names = append(names, "n"+strconv.Itoa(i))
	}
	return names
}
