package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	moveRetry = 100 * time.Millisecond
	// moveTimeout bounds the wait for managers, and for a move after its copy. The managers end a copy that hangs.
	moveTimeout = 5 * time.Minute
	// stalledAfter bounds the wait for a replica that has no node or keeps failing. The managers may be about to place it.
	stalledAfter = 2 * time.Second
)

// ErrGoesOn marks the error of a wait that has ended before the move or drain, which the managers go on with.
var ErrGoesOn = errors.New("it goes on")

type goesOn struct{ error }

func (goesOn) Is(target error) bool { return target == ErrGoesOn }

// Volumes returns what the managers know of volumes.
func (c *Client) Volumes(ctx context.Context, req *shoalv1.ListVolumesRequest) (*shoalv1.ListVolumesResponse, error) {
	return c.Control.ListVolumes(ctx, req)
}

// MoveVolume begins or cancels the move of a volume. It retries if the agent or the leader restarts.
func (c *Client) MoveVolume(ctx context.Context, req *shoalv1.MoveVolumeRequest) (*shoalv1.VolumeMove, error) {
	req.Id = spec.NewID()
	resp, _, err := sure(ctx, func(ctx context.Context) (*shoalv1.MoveVolumeResponse, error) {
		return c.Control.MoveVolume(ctx, req)
	})
	if err != nil {
		return nil, err
	}
	return resp.GetMove(), nil
}

// MoveEnded reports whether a move is done or has failed.
func MoveEnded(m *shoalv1.VolumeMove) bool {
	return m.Phase == spec.MoveDone || m.Phase == spec.MoveFailed
}

// MoveLine says how far a move is, like "pg: copying to node2: 40% of 2.1GB".
func MoveLine(m *shoalv1.VolumeMove) string {
	var what string
	switch m.GetPhase() {
	case spec.MoveCopying:
		if what = "copying to " + m.ToName; m.TotalBytes > 0 {
			what += fmt.Sprintf(": %.0f%% of %s", 100*float64(m.CopiedBytes)/float64(m.TotalBytes),
				units.HumanSize(float64(m.TotalBytes)))
		}
	case spec.MoveStopping:
		what = "stopping what uses it on " + m.FromName
	case spec.MoveFinishing:
		if what = "copying and verifying the last changes"; m.GetFailover() {
			what = "taking the standby on " + m.GetToName()
		}
	case spec.MoveStarting:
		what = "starting what uses it on " + m.ToName
	case spec.MoveRemoving:
		what = "removing the old copy on " + m.FromName
	case spec.MoveDone:
		if what = strings.TrimSuffix("on "+m.ToName+"; "+m.Message, "; "); m.GetLossless() {
			what += "; " + m.GetFromName() + " has sent its last changes, so nothing was lost"
		}
	default:
		what = fmt.Sprintf("the move to %s failed: %s", m.GetToName(), m.GetMessage())
	}
	if m.GetWaitsFor() != "" {
		what += "; " + m.GetWaitsFor()
	}
	return strings.Join(m.GetVolumes(), ", ") + ": " + what
}

// watchMoves calls look with the managers' answers until it returns true or an error.
func (c *Client) watchMoves(ctx context.Context, req *shoalv1.WatchRequest, look func(*shoalv1.WatchResponse) (bool, error)) error {
	w := c.Watch(req)
	defer w.Close()
	for answered := time.Now(); ; {
		resp, err := w.Next(ctx)
		if err == nil {
			if done, err := look(resp); done || err != nil {
				return err
			}
			answered = time.Now()
		} else if ctx.Err() == nil && (!IsRetryable(err) && !isCut(err) || time.Since(answered) > moveTimeout) {
			return goesOn{fmt.Errorf("the move goes on, but its progress is unknown: %w", err)}
		}
		if err != nil && !sleep.For(ctx, moveRetry) {
			return goesOn{errors.New("the move goes on: 'shoal volume ls --all-nodes' shows how far it is")}
		}
	}
}

// moveClock finds a move that waits for a replica, or stays in one of its last phases, for too long.
type moveClock struct {
	at    string
	since time.Time
}

func (k *moveClock) check(m *shoalv1.VolumeMove) error {
	if at := m.Id + m.Phase + m.GetWaitsFor(); at != k.at {
		k.at, k.since = at, time.Now()
	}
	if waited := time.Since(k.since); m.GetStalled() && waited > stalledAfter || m.GetWaitsFor() != "" && waited > moveTimeout {
		return goesOn{fmt.Errorf("the move of volume %s %s; it goes on when that replica runs",
			strings.Join(m.GetVolumes(), ", "), m.GetWaitsFor())}
	}
	if (m.Phase == spec.MoveStarting || m.Phase == spec.MoveRemoving) && time.Since(k.since) > moveTimeout {
		return goesOn{fmt.Errorf("%s: this has not ended after %s: see 'shoal doctor'", MoveLine(m), moveTimeout)}
	}
	return nil
}

// AwaitMove waits until a move has ended, and calls show whenever it has looked. It fails unless the volumes are on
// the target alone, and their replicas run there.
func (c *Client) AwaitMove(ctx context.Context, move *shoalv1.VolumeMove, show func(*shoalv1.VolumeMove)) error {
	var clock moveClock
	look := func(m *shoalv1.VolumeMove) (bool, error) {
		switch {
		case m.Phase == spec.MoveFailed:
			return true, fmt.Errorf("volume %s stays on %s: %s", strings.Join(m.Volumes, ", "), m.FromName, m.Message)
		case m.Phase == spec.MoveDone && m.Message != "":
			return true, keptError(m)
		}
		show(m)
		return m.Phase == spec.MoveDone, clock.check(m)
	}
	if done, err := look(move); done {
		return err
	}
	req := &shoalv1.WatchRequest{Volumes: &shoalv1.ListVolumesRequest{}}
	return c.watchMoves(ctx, req, func(now *shoalv1.WatchResponse) (bool, error) {
		resp := now.Volumes
		i := slices.IndexFunc(resp.Moves, func(m *shoalv1.VolumeMove) bool { return m.Id == move.Id })
		if i < 0 {
			return true, errors.New("the managers no longer know the move: see 'shoal volume ls --all-nodes'")
		}
		return look(resp.Moves[i])
	})
}

func keptError(m *shoalv1.VolumeMove) error {
	return goesOn{fmt.Errorf("volume %s is on %s now, but %s: see 'shoal doctor'", strings.Join(m.Volumes, ", "), m.ToName, m.Message)}
}

// Note returns what a task's node says of it, and what the managers say of its volumes.
func Note(t *shoalv1.Task) string {
	message := Reason(t)
	if t.Canary {
		message = strings.TrimSuffix("canary; "+message, "; ")
	}
	if message != "" && t.VolumeNote != "" {
		message += "; "
	}
	return message + t.VolumeNote
}
