// Package watch streams to users how objects are, and what happens.
package watch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/eventlog"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control/internal/faults"
	"github.com/shoalnet/shoal/internal/control/internal/services"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Config is what Watchers needs besides its host.
type Config struct {
	Services  *services.Services
	Faults    *faults.Board
	Volumes   leader.Lister[shoalv1.ListVolumesRequest, shoalv1.ListVolumesResponse]
	Addresses leader.Lister[shoalv1.ListAddressesRequest, shoalv1.ListAddressesResponse]
	Nodes     leader.Lister[shoalv1.ListNodesRequest, shoalv1.ListNodesResponse]
	Events    *eventlog.Log
	Alive     time.Duration // between signs of life
}

// Watchers answers Watch and Events.
type Watchers struct {
	h        *leader.Host
	cfg      Config
	watching atomic.Int64 // streams of Watch
}

// New returns Watchers.
func New(h *leader.Host, cfg Config) *Watchers { return &Watchers{h: h, cfg: cfg} }

// MaxWatched is how many objects one stream can have.
const MaxWatched = 1000

const (
	// All streams together take one part in watchShare of a processor, unless that would delay
	// them by more than watchDelay: in a cluster of a thousand nodes there is something new all
	// the time.
	watchShare = 5
	watchDelay = 250 * time.Millisecond
)

// Watch streams how some objects are, until the client has enough or another
// manager leads. What changes again while it is told is told as it is then.
func (s *Watchers) Watch(ctx context.Context, r *shoalv1.WatchRequest, stream rpc.ServerStream[shoalv1.WatchResponse]) error {
	n := len(r.Services) + len(r.Tasks) + len(r.Addresses.GetRefs()) + len(r.Nodes.GetRefs())
	if n > MaxWatched || n == 0 && r.Volumes == nil && r.Addresses == nil && r.Nodes == nil {
		return leader.Invalid(fmt.Errorf("watch: name services or tasks, %d at most", MaxWatched))
	}
	term, err := s.h.Term()
	if err != nil {
		return err
	}
	var about leader.Subjects
	if r.Volumes == nil && r.Addresses == nil && r.Nodes == nil {
		about = leader.Subjects{Services: r.Services, Tasks: r.Tasks}
	}
	if err := s.h.Reports.Await(ctx, about); err != nil {
		return err
	}
	alive := time.NewTicker(s.cfg.Alive)
	defer alive.Stop()
	s.watching.Add(1)
	defer s.watching.Add(-1)
	var sent []byte
	for again := true; ; {
		changed, news := s.h.Changed(), s.h.Reports.News()
		began := time.Now()
		var now *shoalv1.WatchResponse
		var work time.Duration
		if err := s.h.Answer(func(st *state.State) (err error) {
			locked := time.Now()
			now, err = s.watched(st, r)
			work = time.Since(locked)
			return err
		}); err != nil {
			return err
		}
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(now)
		if err != nil {
			return err
		}
		if again || !bytes.Equal(b, sent) {
			if err := stream.Send(now); err != nil {
				return err
			}
			sent = b
		}
		if !sleep.For(ctx, max((watchShare-1)*time.Since(began), min(watchShare*work*time.Duration(s.watching.Load()), watchDelay))) {
			return ctx.Err()
		}
		again = false
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-term.Done():
			return leader.NotLeader()
		case <-changed:
		case <-news:
		case <-alive.C:
			again = true
		}
	}
}

// watched is what there is of what is asked for. Its error is that a name is ambiguous, or that of a list.
func (s *Watchers) watched(st *state.State, req *shoalv1.WatchRequest) (*shoalv1.WatchResponse, error) {
	out := &shoalv1.WatchResponse{}
	faults := s.cfg.Faults.ByObject(st)
	there := func(err error) (bool, error) {
		if errors.Is(err, state.ErrNotFound) {
			return false, nil
		}
		return err == nil, err
	}
	listed := map[string]bool{}
	add := func(ts ...spec.Task) {
		for _, t := range ts {
			if !listed[t.ID] {
				listed[t.ID] = true
				out.Tasks = append(out.Tasks, s.cfg.Services.TaskInfo(st, t, faults))
			}
		}
	}
	for _, ref := range req.Services {
		v, err := st.Service(ref)
		if ok, err := there(err); err != nil {
			return nil, err
		} else if ok {
			out.Services = append(out.Services, s.cfg.Services.ServiceInfo(st, v, faults))
			add(st.Tasks(state.TaskFilter{Service: v.ID, All: true})...)
		}
	}
	for _, ref := range req.Tasks {
		t, err := st.Task(ref)
		if ok, err := there(err); err != nil {
			return nil, err
		} else if ok {
			add(t)
		}
	}
	return out, cmp.Or(
		watchList(st, req.Volumes, s.cfg.Volumes, &out.Volumes),
		watchList(st, req.Addresses, s.cfg.Addresses, &out.Addresses),
		watchList(st, req.Nodes, s.cfg.Nodes, &out.Nodes))
}

// watchList puts a list into out, unless req is nil.
func watchList[Q, A any](st *state.State, req *Q, list leader.Lister[Q, A], out **A) (err error) {
	if req != nil {
		*out, err = list(st, req)
	}
	return err
}

// Events streams what happens, until the client has enough or another manager leads. Every manager remembers the
// events of what it has applied since its start.
func (s *Watchers) Events(ctx context.Context, req *shoalv1.EventsRequest, stream rpc.ServerStream[shoalv1.Event]) error {
	term, err := s.h.Term()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(term, cancel)()
	if err = s.cfg.Events.Stream(ctx, req, stream.Send); err != nil && term.Err() != nil {
		return leader.NotLeader()
	}
	return err
}
