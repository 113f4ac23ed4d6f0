package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// AwaitEmpty waits until a drained node, by its ID, has no tasks, and the replicas that have left it run elsewhere.
// before is the answer of Volumes for the node from before the drain, or nil. AwaitEmpty calls showMove with each move
// whenever it has looked, and showLine with each line of progress that is new. It fails if a task has to stay.
func (c *Client) AwaitEmpty(ctx context.Context, node string, before *shoalv1.ListVolumesResponse,
	showMove func(*shoalv1.VolumeMove), showLine func(string),
) error {
	d := &draining{node: node, showMove: showMove, showLine: showLine, ended: map[string]bool{}, lines: map[string]string{}}
	for _, m := range before.GetMoves() {
		d.ended[m.GetId()] = MoveEnded(m)
	}
	req := &shoalv1.WatchRequest{
		Volumes: &shoalv1.ListVolumesRequest{Drain: node}, Nodes: &shoalv1.ListNodesRequest{Refs: []string{node}},
	}
	return c.watchMoves(ctx, req, func(now *shoalv1.WatchResponse) (bool, error) {
		if n := now.GetNodes().GetNodes()[0]; n.GetAvailability() != spec.AvailabilityDrain {
			return true, fmt.Errorf("node %s was set to %s in the meantime", n.GetName(), n.GetAvailability())
		}
		return d.look(now.GetVolumes(), time.Now())
	})
}

// AwaitDrain is [Client.AwaitEmpty], and shows only the moves.
func (c *Client) AwaitDrain(ctx context.Context, node string, before *shoalv1.ListVolumesResponse, show func(*shoalv1.VolumeMove)) error {
	return c.AwaitEmpty(ctx, node, before, show, func(string) {})
}

// AwaitTurns is [Client.AwaitEmpty], and shows only the lines of progress.
func (c *Client) AwaitTurns(ctx context.Context, node string, show func(line string)) error {
	return c.AwaitEmpty(ctx, node, nil, func(*shoalv1.VolumeMove) {}, show)
}

// draining follows a drain.
type draining struct {
	node     string
	showMove func(*shoalv1.VolumeMove)
	showLine func(string)
	ended    map[string]bool   // IDs of moves
	lines    map[string]string // the last progress of each service
	moved    time.Time         // when there was last any progress
	stalled  time.Time         // since when all that is left has to stay; zero: something moves
	clock    moveClock
	kept     error
}

// look takes one answer of the managers, and reports whether the wait is over.
func (d *draining) look(resp *shoalv1.ListVolumesResponse, now time.Time) (done bool, err error) {
	move := d.followMoves(resp.GetMoves())
	var left []string
	var patience time.Duration
	stalled := true
	for _, q := range resp.GetQueued() {
		left, stalled = append(left, q.GetWaitsFor()), stalled && q.GetStalled()
		patience = max(patience, time.Duration(q.GetPatienceMs())*time.Millisecond)
		d.followService(q, now)
	}
	if move != nil {
		d.moved, d.stalled = now, time.Time{}
		return false, d.clock.check(move)
	}
	if len(left) == 0 {
		return true, d.kept
	}
	if !stalled {
		d.stalled = time.Time{}
	} else if d.stalled.IsZero() {
		d.stalled = now
	}
	lines := make([]error, len(left))
	for i, line := range left {
		lines[i] = goesOn{errors.New(line)}
	}
	switch why := errors.Join(lines...); {
	case stalled && now.Sub(d.stalled) > stalledAfter:
		return true, errors.Join(d.kept, why)
	case now.Sub(d.moved) > standstill+patience:
		return true, fmt.Errorf("nothing has changed for %s: %w", now.Sub(d.moved).Round(time.Minute), why)
	}
	return false, nil
}

// followMoves shows the node's moves, and returns one that runs, or nil. It prefers one that isn't stalled.
func (d *draining) followMoves(moves []*shoalv1.VolumeMove) (running *shoalv1.VolumeMove) {
	for _, m := range moves {
		if m.GetFrom() != d.node || d.ended[m.GetId()] {
			continue
		}
		d.showMove(m)
		d.ended[m.GetId()] = MoveEnded(m)
		switch {
		case m.GetPhase() == spec.MoveDone && m.GetMessage() != "":
			d.kept = keptError(m)
		case !MoveEnded(m) && (running == nil || running.GetStalled()):
			running = m
		}
	}
	return running
}

// followService notes and shows the progress of a service. What has to stay is left to the error.
func (d *draining) followService(q *shoalv1.ListVolumesResponse_Queued, now time.Time) {
	line := fmt.Sprintf("%s: %d left: %s", q.GetService(), q.GetReplicas(), q.GetWaitsFor())
	if d.lines[q.GetService()] == line {
		return
	}
	d.lines[q.GetService()], d.moved = line, now
	if !q.GetStalled() {
		d.showLine(line)
	}
}
