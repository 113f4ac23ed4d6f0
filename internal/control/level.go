package control

import (
	"context"
	"fmt"
	"sync"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// levelKeeper raises the cluster's feature level, and keeps out of the log what needs a higher one.
type levelKeeper struct {
	h    *leader.Host
	wake chan struct{} // has raise called
	// patience is how long a new leader below levels.Lowest lets changes wait, while it waits for the managers' reports.
	patience time.Duration

	mu sync.Mutex
	of map[string]build // by node, as it has reported to this leader
}

// build is the Shoal that a node runs.
type build struct {
	level   int
	version string
}

var _ interface {
	leader.Beginner
	leader.Hearer
} = (*levelKeeper)(nil)

// Begin forgets the nodes' levels.
func (l *levelKeeper) Begin(uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of = map[string]build{}
}

// Hear notes a node's build.
func (l *levelKeeper) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := (build{int(r.GetLevel()), r.GetBuild()}); l.of[n.ID] != now {
		l.of[n.ID] = now
		leader.Wake(l.wake)
	}
}

func (l *levelKeeper) buildOf(node string) (_ build, heard bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, heard := l.of[node]
	return b, heard
}

// raise raises the cluster's level to the lowest of its managers, unless that is below levels.Lowest.
func (l *levelKeeper) raise(ctx context.Context) {
	var level, to int
	l.h.Read(func(s *state.State) {
		if s.NodeCount() == 0 { // the first manager enters the state after its cluster
			return
		}
		level, to = s.Level(), levels.Current
		for _, m := range s.Behind(to) {
			to = min(to, m.Level)
		}
	})
	if to <= level || to < levels.Lowest {
		return
	}
	if _, err := l.h.Propose(ctx, state.Command{RaiseLevel: &state.RaiseLevel{Level: to}}); err != nil {
		if ctx.Err() == nil {
			l.h.Log.Warn("can't raise the feature level; retrying", "level", to, "error", err)
		}
		return
	}
	l.h.Log.Info("feature level raised", "level", to, "was", level)
}

// allowed refuses a command that needs more of the managers than all of them have. It
// returns the level that the command is to be judged by.
func (l *levelKeeper) allowed(c state.Command) (int, error) {
	switch {
	case c.InitCluster != nil:
		return c.InitCluster.Level, nil
	case c.RaiseLevel != nil:
		return l.h.Level(), nil // the old rules judge the command that ends them
	}
	var level, needs int
	var what string
	var behind state.Laggards
	var frozen bool
	l.h.Read(func(s *state.State) {
		if level = s.Level(); level >= state.Level {
			return
		}
		frozen = level < levels.Lowest && !leadsToLowest(s, c)
		if needs, what = c.Need(); needs > level {
			behind = s.Behind(needs)
		}
	})
	if frozen {
		return 0, l.tooLow()
	}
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
