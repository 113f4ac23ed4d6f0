package onleader

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// store is a state without Raft.
type store struct {
	leader.Store
	mu      sync.Mutex
	st      *state.State
	changed chan struct{}
}

func (s *store) Read(fn func(*state.State)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.st)
}

func (s *store) Changed() (changed <-chan struct{}) {
	s.Read(func(*state.State) { changed = s.changed })
	return changed
}

func (s *store) Propose(_ context.Context, c state.Command) (r state.Result, _ error) {
	s.Read(func(st *state.State) {
		r = st.Apply(st.Index()+1, c.Stamped(state.Level))
		close(s.changed)
		s.changed = make(chan struct{})
	})
	return r, r.Err
}

// A registry that hangs delays its own services for a moment, and is asked again.
func TestLookupsEnd(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := &store{st: state.New(), changed: make(chan struct{})}
		must := func(c state.Command) {
			t.Helper()
			if _, err := s.Propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		join := func(arch string, last byte) {
			must(state.Command{UpsertNode: &state.UpsertNode{Node: spec.Node{ID: arch, Name: arch, Role: spec.RoleManager, Level: state.Level,
				Platform: "linux/" + arch, Addr: netip.AddrFrom4([4]byte{192, 0, 2, last}), ControlPort: 2377, GossipPort: 7946}}})
		}
		must(state.Command{InitCluster: &state.InitCluster{Cluster: state.Cluster{ID: "cluster"}, DefaultNetwork: "default", Level: state.Level}})
		join("amd64", 1)
		for name, digest := range map[string]string{"quick": digestA, "hangs": digestB} {
			sp := spec.ServiceSpec{Name: name, Task: spec.TaskSpec{Container: spec.Container{Image: name + "@" + digest}}}
			must(state.Command{CreateService: &state.CreateService{ID: name, Spec: sp}})
		}
		var calls atomic.Int32
		var repaired atomic.Bool
		v := NewVariants(&leader.Host{Store: s, Log: slog.New(slog.DiscardHandler)}, func(ctx context.Context, image, _ string) ([]string, error) {
			calls.Add(1)
			if strings.HasPrefix(image, "hangs") && !repaired.Load() {
				<-ctx.Done()
				return nil, errors.New("timed out")
			}
			return []string{"linux/amd64"}, nil
		})
		var running sync.WaitGroup
		running.Go(func() { v.Lead(t.Context()) })
		t.Cleanup(running.Wait)
		expect := func(after time.Duration, unknown int, awaited bool) {
			t.Helper()
			time.Sleep(after)
			s.Read(func(st *state.State) {
				if got := state.UnknownImages(st); len(got) != unknown || unknown > 0 && got[0].Awaited != awaited {
					t.Errorf("unknown are %+v, want %d, awaited: %t", got, unknown, awaited)
				}
			})
		}
		expect(time.Minute, 0, false)
		if calls.Load() > 0 {
			t.Error("a cluster of one platform asks for images")
		}
		join("arm64", 2)
		expect(time.Second, 1, true)
		expect(awaitTime, 1, false)
		expect(time.Hour, 1, false)
		repaired.Store(true)
		expect(lastRetry+2*lookupTime, 0, false)
		if calls.Load() > 20 {
			t.Errorf("%d lookups in an hour", calls.Load())
		}
	})
}
