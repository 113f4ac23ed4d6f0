package assignment

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/model/pace"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// streamSilence is how long a stream may be silent. The leader sends a message each second, unless it has
// announced a rest.
const streamSilence = 5 * time.Second

// restMost bounds the rest that a leader can announce.
const restMost = time.Minute

// Managers is the call that a Stream makes to the leader.
type Managers interface {
	Assignments(context.Context, *shoalv1.AssignmentsRequest) (
		rpc.ServerStreamForClient[shoalv1.AssignmentsResponse], error)
}

// Stream receives a node's assignments from the leader.
type Stream struct {
	Node     string // ID
	Managers Managers
	// Latest returns the newest assignment, and whether the managers have sent it since the agent started.
	Latest func() (a *Assignment, fresh bool)
	// Replaced returns a channel that is closed when other calls have found a new leader.
	Replaced func() <-chan struct{}
	// Answered is called for each message, with the time that the leader's next one may take. 0: a second.
	Answered func(rest time.Duration)
	// Stretch lengthens a wait while the node or its leader is slow.
	Stretch func(time.Duration) time.Duration
	Opened  func()              // is called for the first message of each stream, which may be a new leader's
	Take    func(*Assignment)   // gets each new assignment
	Evicted func(reason string) // is called when the managers no longer know this node
	Log     *slog.Logger

	wg sync.WaitGroup
}

// errOtherNodes says that the list of nodes can't be brought up to date: one was removed, for
// example.
var errOtherNodes = errors.New("the leader has another list of nodes; asking for the whole list")

// Run follows the stream, and opens it again whenever it breaks, until ctx ends.
func (s *Stream) Run(ctx context.Context) {
	defer s.wg.Wait()
	var err error
	for ctx.Err() == nil {
		err = s.follow(ctx, !errors.Is(err, errOtherNodes))
		if ctx.Err() != nil {
			return
		}
		s.Log.Debug("assignment stream ended", "error", err)
		if apierr.Removed(err) {
			s.Evicted(err.Error())
		}
		sleep.For(ctx, 200*time.Millisecond)
	}
}

// follow follows one stream. With resume, it keeps the list of nodes that it has: a new
// leader of 1,000 nodes would have to send a million.
func (s *Stream) follow(ctx context.Context, resume bool) error {
	req := &shoalv1.AssignmentsRequest{Node: s.Node, Deltas: true, Rests: true}
	var had *Assignment
	if now, fresh := s.Latest(); resume && fresh {
		req.NodesSince, had = now.Index, now
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The stream is silent only when its connection, or its leader, is gone.
	silent := time.AfterFunc(s.Stretch(3*streamSilence), cancel) // the forwarder may first look for a leader
	defer silent.Stop()
	stream, err := s.Managers.Assignments(ctx, req)
	if err != nil {
		return err
	}
	defer stream.Close()
	first := true
	var a *Assignment // as this stream told it
	for stream.Receive() {
		msg := stream.Msg()
		rest := time.Duration(min(max(msg.GetRestMs(), 0), restMost.Milliseconds())) * time.Millisecond
		s.Answered(rest)
		now, _ := s.Latest()
		silent.Reset(rest + s.Stretch(streamSilence*pace.Stream(msg.Large || msg.Unchanged && now.IsLarge())))
		if first {
			s.endWithLeader(ctx, cancel)
			s.Opened()
			first = false
		}
		if msg.Unchanged {
			continue
		}
		if a, err = Decode(msg, a); err != nil {
			return err
		}
		if msg.NodesSum != nil && !a.resume(had, *msg.NodesSum) {
			return errOtherNodes
		}
		had = nil
		s.Take(a)
	}
	return stream.Err()
}

// resume completes the first assignment of a stream with the nodes of the one before, and reports
// whether their sum is the leader's.
func (a *Assignment) resume(had *Assignment, sum uint64) bool {
	if had == nil {
		return false
	}
	a.Nodes = state.Merge(had.Nodes, a.Nodes, nil, func(n spec.Node) string { return n.ID })
	if reflect.DeepEqual(a.Networks, had.Networks) && reflect.DeepEqual(a.AllServices().All(), had.AllServices().All()) {
		a.Told(&had.Assignment) // what was derived from them stays
		a.Catalog = had.AllServices()
	}
	return state.NodesSum(a.Nodes) == sum
}

// endWithLeader ends a stream when other calls have found a new leader. The old one may hang.
func (s *Stream) endWithLeader(ctx context.Context, end context.CancelFunc) {
	replaced := s.Replaced()
	s.wg.Go(func() {
		select {
		case <-ctx.Done():
		case <-replaced:
			end()
		}
	})
}
