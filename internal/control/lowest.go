package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// A cluster is below levels.Lowest when all its nodes were upgraded at once from an older release, or when such a
// release's snapshot was restored. Its leader then runs no loop and refuses changes, until it has raised the level.

// lowestRetry is the pause between two tries to raise the level, unless there is news.
const lowestRetry = time.Second

// reachLowest returns true once the cluster has at least levels.Lowest, and false if ctx ends before.
func (l *levelKeeper) reachLowest(ctx context.Context) bool {
	warned := false
	for ctx.Err() == nil {
		changed := l.h.Changed()
		if l.h.Level() >= levels.Lowest {
			return true
		}
		l.storeBuilds(ctx)
		l.raise(ctx)
		if !warned && time.Since(l.h.Reports.Began()) > l.patience {
			l.h.Log.Error("can't migrate the cluster's state", "error", l.tooLow())
			warned = true
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-l.wake:
		case <-time.After(lowestRetry):
		}
	}
	return false
}

// delaying lets changes wait for the migration, which usually ends a moment after the election.
func (l *levelKeeper) delaying(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if calls.Changes(r.URL.Path) {
			l.awaitLowest(r.Context())
		}
		next.ServeHTTP(w, r)
	})
}

// awaitLowest waits while this manager leads below levels.Lowest, at most until its patience ends.
func (l *levelKeeper) awaitLowest(ctx context.Context) {
	for changed := l.h.Changed(); l.h.Leads() && l.h.Level() < levels.Lowest; changed = l.h.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-time.After(time.Until(l.h.Reports.Began().Add(l.patience))):
			return
		}
	}
}

// storeBuilds stores the levels that managers have reported. The rest of a report may need a higher level.
func (l *levelKeeper) storeBuilds(ctx context.Context) {
	var managers []spec.Node
	l.h.Read(func(s *state.State) {
		managers = s.NodesWhere(func(n *spec.Node) bool { return n.Role == spec.RoleManager })
	})
	for _, n := range managers {
		heard, ok := l.buildOf(n.ID)
		if !ok || heard.level == n.Level {
			continue
		}
		n.Level, n.Build = heard.level, heard.version
		_, err := l.h.Propose(ctx, state.Command{UpsertNode: &state.UpsertNode{Node: n}})
		if err != nil && ctx.Err() == nil {
			l.h.Log.Warn("can't store a manager's feature level; retrying", "node", n.Name, "error", err)
		}
	}
}

// leadsToLowest reports whether a command may be needed to raise the level: it updates a manager's build, takes away
// a manager that can't be upgraded, or records who has done that.
func leadsToLowest(s *state.State, c state.Command) bool {
	switch {
	case c.UpsertNode != nil:
		return s.RoleOf(c.UpsertNode.Node.ID) == spec.RoleManager
	case c.UpdateNode != nil:
		return c.UpdateNode.Role != nil && *c.UpdateNode.Role == spec.RoleWorker
	}
	return c.RemoveNode != nil || c.RecordAudit != nil
}

// tooLow returns the error of a change below levels.Lowest.
func (l *levelKeeper) tooLow() error {
	var behind state.Laggards
	l.h.Read(func(s *state.State) { behind = s.Behind(levels.Lowest) })
	if len(behind) == 0 || time.Since(l.h.Reports.Began()) < l.patience {
		return connect.NewError(connect.CodeUnavailable, errors.New("the managers are migrating the state of an older version: try again in a moment"))
	}
	return connect.NewError(connect.CodeFailedPrecondition, leader.TooEarly(fmt.Errorf(
		"the cluster takes no changes while a manager is older than Shoal %s, and %s: upgrade Shoal there, or remove a lost manager with 'shoal node rm --force'",
		levels.LowestVersion, behind)))
}
