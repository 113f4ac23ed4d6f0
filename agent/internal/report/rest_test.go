package report

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// leader counts reports.
type leader struct {
	reports atomic.Int32
	gone    atomic.Bool
}

func (l *leader) Report(context.Context, *shoalv1.ReportRequest) (*shoalv1.ReportResponse, error) {
	if l.gone.Load() {
		return nil, errors.New("no leader")
	}
	l.reports.Add(1)
	return &shoalv1.ReportResponse{}, nil
}

type noTasks struct{}

func (noTasks) Known() bool                          { return true }
func (noTasks) Statuses() map[string]spec.TaskStatus { return map[string]spec.TaskStatus{} }
func (noTasks) Storage() map[string][]spec.Storage   { return nil }

func TestRestingNodeReportsOnlyNews(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var l leader
		var news atomic.Bool
		r := New(Config{Node: func() spec.Node { return spec.Node{} }, Assignment: func() *assignment.Assignment { return nil },
			Managers: &l, Log: slog.New(slog.DiscardHandler)})
		r.Begin()
		r.follows = 1
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() {
			r.Run(ctx, Node{Tasks: noTasks{}, Examined: func() bool { return true }, Failed: func() []reconcile.ObjectStatus { return nil },
				Reported: func(*shoalv1.ReportRequest, *shoalv1.ReportResponse) {},
				Parts: []func(*shoalv1.ReportRequest){func(req *shoalv1.ReportRequest) {
					req.Locked, req.Ways = news.Load(), []*shoalv1.Way{{RttUs: time.Now().UnixMicro()}}
				}}})
		})
		want := func(what string, within time.Duration, reports int32) {
			t.Helper()
			time.Sleep(within)
			if got := l.reports.Swap(0); got != reports {
				t.Errorf("%s: %d reports, want %d", what, got, reports)
			}
		}
		want("without a rest", 3100*time.Millisecond, 3)
		r.Heard(10 * time.Second)
		want("in a rest", 5*time.Second, 1)
		news.Store(true)
		if want("news", 4*time.Second, 1); r.Silence() != 0 {
			t.Errorf("a rest counts as a silence of %s", r.Silence())
		}
		r.Heard(0)
		want("after the rest", 2*time.Second, 3)

		r.Heard(10 * time.Second)
		want("in another rest", time.Second, 1)
		l.gone.Store(true)
		r.Wake()
		if time.Sleep(assignment.AloneAfter + time.Millisecond); !r.Unheard() {
			t.Error("a node whose report gets no answer must not wait for the end of its rest")
		}
	})
}
