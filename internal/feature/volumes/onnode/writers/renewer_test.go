package writers

import (
	"context"
	"errors"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// slowLeader is a leader whose answer takes its time, and the shims of a node.
type slowLeader struct {
	answer  *shoalv1.RenewLeasesResponse
	arrived time.Duration
	passed  map[string]time.Duration
}

func (l *slowLeader) RenewLeases(context.Context, *shoalv1.RenewLeasesRequest) (*shoalv1.RenewLeasesResponse, error) {
	l.arrived = runtime.Uptime()
	time.Sleep(time.Millisecond)
	return l.answer, nil
}

func (l *slowLeader) RenewLease(_ context.Context, id string, from time.Duration) error {
	l.passed[id] = from
	return nil
}

// TestOnlyGrantsReachShims: a shim gets what was granted, counted from before the leader has heard of it.
func TestOnlyGrantsReachShims(t *testing.T) {
	const lease = spec.Lease(time.Minute)
	l := &slowLeader{answer: &shoalv1.RenewLeasesResponse{Granted: []string{"a"}, Over: []string{"b"}}}
	r := New(Config{Managers: l, Runtime: l})
	for task, want := range map[string]error{"a": nil, "b": runtime.ErrLeaseOver, "c": errLater} {
		l.passed = map[string]time.Duration{}
		err := r.Acquire(t.Context(), task, lease)
		if from, passed := l.passed[task]; !errors.Is(err, want) || passed != (want == nil) || from > l.arrived {
			t.Errorf("task %s: %v; the shims got %v for a request that arrived at %s", task, err, l.passed, l.arrived)
		}
	}
	l.passed = map[string]time.Duration{}
	shortest, err := r.renew(t.Context(), map[string]spec.Lease{"a": 2 * lease, "b": lease})
	if from := l.passed["a"]; err != nil || shortest != lease || len(l.passed) != 1 || from == 0 || from > l.arrived {
		t.Errorf("%v; the shims got %v for a request that arrived at %s", err, l.passed, l.arrived)
	}
}
