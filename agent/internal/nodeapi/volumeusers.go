package nodeapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// volumeBlockers returns VolumeUsers for a removal or an import. If replicas use the volume, it fails with the way to stop
// them: their services would replace a task that is removed.
func (a *Server) volumeBlockers(name string, running bool) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		users, err := a.VolumeUsers(ctx, name, running)
		if err != nil || len(users) == 0 || a.cfg.Tasks == nil {
			return users, err
		}
		var zeros, global []string
		for id := range a.cfg.Tasks.Statuses() {
			t, _, ok := a.cfg.Tasks.Find(id)
			switch service := t.ServiceName(); {
			case !ok || service == "" || t.Desired != spec.DesiredRunning || !slices.Contains(users, t.Name):
			case strings.HasPrefix(t.Name, service+"."+t.Node+"."):
				global = append(global, service)
			default:
				zeros = append(zeros, service+"=0")
			}
		}
		slices.Sort(zeros)
		slices.Sort(global)
		var steps []string
		if len(zeros) > 0 {
			steps = append(steps, "stop its services with "+advice.StopUsers.For(slices.Compact(zeros)))
		}
		if len(global) > 0 {
			steps = append(steps, "take service "+spec.Few(global)+" off this node")
		}
		if len(steps) == 0 && a.stopOf(users).underWay {
			return nil, fmt.Errorf("volume %s %w by task %s, which is stopping: try again when it has ended",
				name, volume.ErrInUse, strings.Join(users, ", "))
		}
		if len(steps) == 0 {
			return users, nil
		}
		return nil, fmt.Errorf("volume %s %w by task %s: first %s", name, volume.ErrInUse, strings.Join(users, ", "), strings.Join(steps, ", and "))
	}
}

const (
	// orderWait is how long the managers' order to stop a replica may take to reach its node.
	orderWait = 2 * time.Second
	// cleanupWait is how long a container may outlast its grace period.
	cleanupWait = 15 * time.Second
	// maxStopWait bounds the wait for a longer grace period.
	maxStopWait = 2 * time.Minute
)

// stop says whether some tasks will go away by themselves.
type stop struct {
	underWay bool          // all of them are told to
	possible bool          // those that aren't are replicas, which their services may have given up
	grace    time.Duration // the longest
}

// stopOf looks at tasks by their names. A task that the node no longer runs counts as stopping.
func (a *Server) stopOf(names []string) stop {
	out := stop{underWay: true, possible: true}
	for id := range a.cfg.Tasks.Statuses() {
		t, _, ok := a.cfg.Tasks.Find(id)
		if !ok || !slices.Contains(names, t.Name) {
			continue
		}
		replica := t.Service != ""
		goes := t.Desired == spec.DesiredRemove || replica && t.Desired != spec.DesiredRunning
		_, grace := t.StopWith()
		out = stop{out.underWay && goes, out.possible && (goes || replica), max(out.grace, grace)}
	}
	return out
}

// awaitStopped waits while only stopping tasks have a volume, so that a command can follow 'svc rm' at once. It leaves
// the refusal to volumeBlockers, and fails only if ctx ends.
func (a *Server) awaitStopped(ctx context.Context, name string, running bool) error {
	if a.cfg.Tasks == nil {
		return nil
	}
	for began := time.Now(); ; {
		users, err := a.VolumeUsers(ctx, name, running)
		if err != nil || len(users) == 0 {
			return ctx.Err()
		}
		var limit time.Duration
		switch s := a.stopOf(users); {
		case s.underWay:
			limit = min(s.grace, maxStopWait) + cleanupWait
		case s.possible:
			limit = orderWait
		}
		if time.Since(began) >= limit || !sleep.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
}
