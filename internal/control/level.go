package control

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// levelKeeper raises the cluster's feature level, and keeps out of the log what needs a higher one.
type levelKeeper struct {
	h    *leader.Host
	wake chan<- struct{} // has raise called

	mu sync.Mutex
	of map[string]int // by node: feature level of its build
}

var _ interface {
	leader.Beginner
	leader.Hearer
} = (*levelKeeper)(nil)

// Begin forgets the nodes' levels.
func (l *levelKeeper) Begin(uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of = map[string]int{}
}

// Hear notes the feature level of a node's build.
func (l *levelKeeper) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if level := int(r.GetLevel()); l.of[n.ID] != level {
		l.of[n.ID] = level
		leader.Wake(l.wake)
	}
}

// heard is what nodes have said of their level to this leader. From level 1 on it is
// in the log, too, and what is there counts.
func (l *levelKeeper) heard(level int) map[string]int {
	if level > 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.of)
}

// raise raises the cluster's level to the lowest of its managers.
func (l *levelKeeper) raise(ctx context.Context) {
	var level, to int
	l.h.Read(func(s *state.State) {
		if s.NodeCount() == 0 { // the first manager enters the state after its cluster
			return
		}
		level, to = s.Level(), state.Level
		for heard := l.heard(level); to > level && len(s.Behind(to, heard)) > 0; to-- {
		}
	})
	if to <= level {
		return
	}
	if _, err := l.h.Propose(ctx, state.Command{RaiseLevel: &state.RaiseLevel{Level: to}}); err != nil {
		if ctx.Err() == nil {
			l.h.Log.Warn("can't raise the feature level; retrying", "level", to, "error", err)
		}
		return
	}
	l.h.Log.Info("feature level raised", "level", to, "was", level, "brings", state.Levels[to])
}

// allowed refuses a command that needs more of the managers than all of them have. It
// returns the level that the command is to be judged by.
func (l *levelKeeper) allowed(c state.Command) (int, error) {
	switch {
	case c.InitCluster != nil:
		return max(c.InitCluster.Level, 1), nil
	case c.RaiseLevel != nil:
		// By the rules of before: it is what changes them.
		return l.h.Level(), nil
	}
	var level, needs int
	var what string
	var behind state.Laggards
	l.h.Read(func(s *state.State) {
		if level = s.Level(); level >= state.Level {
			return
		}
		if needs, what = c.Need(); needs > level {
			behind = s.Behind(needs, l.heard(level))
		}
	})
	if needs <= level {
		return level, nil
	}
	why, waits := cause.TryAgain, "which it is about to reach: try again in a moment"
	if len(behind) > 0 {
		why, waits = cause.Other, "as "+behind.String()+": upgrade shoal there"
	}
	return 0, rpcerr.New(connect.CodeFailedPrecondition, cause.Wrap(cause.New(why),
		leader.TooEarly(fmt.Errorf("%s needs all managers at feature level %d, and the cluster is at level %d, %s", what, needs, level, waits))))
}
