package ui

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

const (
	nodeWait   = 4 * time.Second
	atOnce     = 32 // calls to nodes, for one answer
	maxMissing = 5  // nodes that an answer names as missing
	// An answer is kept for perNode times the nodes that were asked, so that one page causes at
	// most 20 calls a second, however many look at it.
	perNode = 50 * time.Millisecond
	// perObject is the same for the objects in the managers' lists.
	perObject = time.Millisecond
)

// askNodes asks the ready nodes, and passes their answers to took, one at a time. It returns why
// some answers are missing.
func askNodes[Q, A any](ctx context.Context, nodes []*shoalv1.NodeInfo, msg *Q,
	ask func(context.Context, *Q) (*A, error), took func(*shoalv1.NodeInfo, *A)) (missing []string) {
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(atOnce)
	var down []string
	for _, n := range nodes {
		if n.Status != spec.NodeReady {
			down = append(down, n.Name+" is "+n.Status)
			continue
		}
		calls.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, nodeWait)
			defer cancel()
			resp, err := ask(rpc.OnNode(ctx, n.Id), msg)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				missing = append(missing, n.Name+": "+prose.Short(client.Message(err)))
			} else {
				took(n, resp)
			}
			return nil
		})
	}
	_ = calls.Wait() // none returns an error
	slices.Sort(missing)
	if missing = append(missing, down...); len(missing) > maxMissing {
		missing = append(missing[:maxMissing], fmt.Sprintf("and %d more", len(missing)-maxMissing))
	}
	return missing
}

// shared keeps answers that are costly to get, for all browsers. The zero value is empty.
type shared[T any] struct {
	mu sync.Mutex
	by map[string]func() (T, error)
}

// get returns the kept answer to a question, or else that of read, which also says how long to
// keep it. ctx is the server's, because the browser that asks first may leave.
func (s *shared[T]) get(ctx context.Context, question string, read func(context.Context) (T, time.Duration, error)) (T, error) {
	s.mu.Lock()
	answer := s.by[question]
	if answer == nil {
		answer = sync.OnceValues(func() (T, error) {
			ctx, cancel := context.WithTimeout(ctx, askTimeout)
			defer cancel()
			v, keep, err := read(ctx)
			time.AfterFunc(keep, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.by, question)
			})
			return v, err
		})
		if s.by == nil {
			s.by = map[string]func() (T, error){}
		}
		s.by[question] = answer
	}
	s.mu.Unlock()
	return answer()
}
