package leader

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// plainStore applies commands at once.
type plainStore struct {
	Store
	t       *testing.T
	mu      sync.Mutex
	st      *state.State
	changed Bell
}

func (s *plainStore) Read(fn func(*state.State)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.st)
}

func (s *plainStore) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s *plainStore) apply(c state.Command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.st.Apply(s.st.Index()+1, c.Stamped(state.Level)); r.Err != nil {
		s.t.Fatal(r.Err)
	}
	s.changed.Ring()
}

func (s *plainStore) setStatus(node, status string) {
	s.apply(state.Command{SetNodeStatus: &state.SetNodeStatus{Nodes: []state.NodeStatus{{ID: node, Status: status}}}})
}

func TestAwaitNodes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const limit, soon = time.Minute, time.Second
		s := &plainStore{t: t, st: state.New(), changed: make(Bell)}
		s.apply(state.Command{InitCluster: &state.InitCluster{Cluster: state.Cluster{ID: "c"}, DefaultNetwork: spec.NewID(), Level: state.Level}})
		for i, name := range []string{"busy", "idle"} {
			n := spec.Node{ID: name, Name: name, Addr: netip.AddrFrom4([4]byte{198, 51, 100, byte(i + 1)}), ControlPort: 1, GossipPort: 2,
				Level: state.Level}
			s.apply(state.Command{UpsertNode: &state.UpsertNode{Node: n}})
			s.setStatus(name, spec.NodeReady)
		}
		h := &Host{Store: s, Reports: NewReports(s.Read, nil, 0)}
		follows := func() { h.Reports.Follows("busy", s.st.Index()) }
		for _, step := range []struct {
			name   string
			does   func() // happens soon after the change
			waits  time.Duration
			behind []string
		}{
			{"follows", follows, soon, nil},
			{"hangs", func() {}, limit, []string{"busy"}},
			{"still hangs, and then catches up", follows, 0, []string{"busy"}},
			{"follows again", follows, soon, nil},
			{"goes down", func() { s.setStatus("busy", spec.NodeDown) }, soon, nil},
		} {
			before, began := s.st.Index(), time.Now()
			s.apply(state.Command{CreateTask: &state.CreateTask{ID: spec.NewID(), Name: spec.NewID(), Node: "busy", Spec: spec.TaskSpec{Command: []string{"true"}}}})
			var behind []string
			waited := make(chan time.Duration)
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				behind = h.AwaitNodes(ctx, before)
				waited <- time.Since(began)
			}()
			time.Sleep(soon)
			synctest.Wait()
			step.does()
			if got := <-waited; got != step.waits || !slices.Equal(behind, step.behind) {
				t.Errorf("the node %s: %q are behind after %s, want %q after %s", step.name, behind, got, step.behind, step.waits)
			}
		}
	})
}
