package paths

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// fakeTaps gives each tap the next result.
type fakeTaps chan error

func (fakeTaps) Run(ctx context.Context) error { <-ctx.Done(); return nil }

func (f fakeTaps) Await(ctx context.Context, _ string, seen func()) (err error) {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err = <-f:
	}
	if err == nil {
		seen()
	}
	return err
}

func TestTraffic(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		taps := make(fakeTaps)
		var watched atomic.Pointer[[]string]
		tr := &traffic{taps: taps, changed: make(chan struct{}, 1), idle: map[string]bool{}, watch: func(nodes []string) { watched.Store(&nodes) }}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { _ = tr.run(ctx) })
		want := func(after time.Duration, what string, nodes ...string) {
			t.Helper()
			if time.Sleep(after); !slices.Equal(*watched.Load(), nodes) {
				t.Errorf("%s: watched are %v, want %v", what, *watched.Load(), nodes)
			}
		}
		v := pathView(2)
		v.Peers = append(v.Peers, spec.Peer{ID: "other"})
		tr.follow(v)
		want(0, "a new network", "n1", "n2")
		want(7*time.Second, "no traffic")
		for _, result := range []error{nil, errors.New("no device")} {
			taps <- result
			want(time.Millisecond, "a packet, or a tap that fails", "n1", "n2")
			want(5*time.Second, "soon afterwards", "n1", "n2")
			want(2*time.Second, "later")
		}
		for holder, nodes := range map[string][]string{"other": {"other"}, "n0": {"n1", "n2", "other"}} {
			held := *v
			held.Holders = map[string]string{"public": holder}
			tr.follow(&held)
			want(0, "a floating address on "+holder, nodes...)
		}
	})
}

func TestPathsRest(t *testing.T) {
	s := newPathSim(t, 2)
	s.run(2*time.Second, pathTick)
	s.p.watch(nil)
	before := s.sent
	if s.run(time.Minute, pathTick); s.sent-before > 64 {
		t.Errorf("%d probes in a minute without traffic", s.sent-before)
	}
	s.loses = func(netip.Addr) bool { return true }
	if s.run(4*time.Second, pathTick); len(s.dark()) != 2 {
		t.Errorf("dead after 4 s: %v", s.dark())
	}
}
