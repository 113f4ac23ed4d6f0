package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// drainIdle bounds the wait for a drain that has volumes left, and doesn't move any.
const drainIdle = time.Minute

// AwaitDrain waits until the drain of a node, by its ID, has moved the volumes of its replicas. before is the answer
// of Volumes for the node from before the drain. It calls show with each move whenever it has looked, and fails if a
// replica has to stay.
func (c *Client) AwaitDrain(ctx context.Context, node string, before *shoalv1.ListVolumesResponse, show func(*shoalv1.VolumeMove)) error {
	d := &draining{node: node, show: show, ended: map[string]bool{}, left: map[string]bool{}, busy: time.Now()}
	for _, m := range before.GetMoves() {
		d.ended[m.Id] = MoveEnded(m)
	}
	d.note(before.GetDrained())
	return c.watchDrain(ctx, node, d.look)
}

// draining follows a drain.
type draining struct {
	node  string
	show  func(*shoalv1.VolumeMove)
	ended map[string]bool // IDs of moves
	left  map[string]bool // names of the volumes that are to leave
	busy  time.Time       // when a move was last seen to run
	clock moveClock
	kept  error
}

// note adds the volumes that are to leave. It returns whether one can, and why others can't.
func (d *draining) note(replicas []*shoalv1.ListVolumesResponse_Drained) (moves bool, stuck []string) {
	for _, r := range replicas {
		switch r.Outcome {
		case spec.DrainMoves:
			d.left[r.Volume], moves = true, true
		case spec.DrainStays:
			d.left[r.Volume], stuck = true, append(stuck, r.Message)
		case spec.DrainStops:
			if d.left[r.Volume] { // the node has gone down meanwhile
				stuck = append(stuck, r.Message)
			}
		default:
			delete(d.left, r.Volume)
		}
	}
	return moves, stuck
}

func (d *draining) look(resp *shoalv1.ListVolumesResponse) (done bool, err error) {
	var running *shoalv1.VolumeMove
	for _, m := range resp.Moves {
		if m.From != d.node || d.ended[m.Id] {
			continue
		}
		d.show(m)
		if d.ended[m.Id] = MoveEnded(m); !d.ended[m.Id] {
			if running == nil || running.GetStalled() {
				running = m
			}
		} else if m.Phase == spec.MoveDone {
			for _, name := range m.Volumes {
				delete(d.left, name)
			}
			if m.Message != "" {
				d.kept = keptError(m)
			}
		}
	}
	moves, stuck := d.note(resp.Drained)
	switch {
	case running != nil:
		d.busy = time.Now()
		return false, d.clock.check(running)
	case len(d.left) == 0:
		return true, d.kept
	case len(stuck) > 0 && !moves:
		return true, goesOn{fmt.Errorf("%s; the managers keep trying", strings.Join(stuck, "; "))}
	case time.Since(d.busy) > drainIdle:
		return true, goesOn{errors.New("not all volumes have left the node yet: see 'shoal doctor'")}
	}
	return false, nil
}

// AwaitTurns waits until the drain of a node, by its ID, has begun to replace each replica that has to take its turn.
// It calls show with each line of progress that is new, and fails if a replica has to stay.
func (c *Client) AwaitTurns(ctx context.Context, node string, show func(line string)) error {
	last, since := "", time.Now()
	return c.watchDrain(ctx, node, func(resp *shoalv1.ListVolumesResponse) (bool, error) {
		if len(resp.GetQueued()) == 0 {
			return true, nil
		}
		q := resp.GetQueued()[0]
		for _, o := range resp.GetQueued() { // the one that doesn't end by itself comes last
			if q.GetStalled() && !o.GetStalled() {
				q = o
			}
		}
		line := fmt.Sprintf("%s: %d to leave the node; the next one %s", q.GetService(), q.GetReplicas(), q.GetWaitsFor())
		if line != last {
			if last, since = line, time.Now(); q.GetWaitsFor() != "" {
				show(line)
			}
		}
		if waited := time.Since(since); q.GetStalled() && waited > stalledAfter || waited > moveTimeout {
			return true, goesOn{fmt.Errorf("service %s %s; the drain goes on when that replica runs", q.GetService(),
				cmp.Or(q.GetWaitsFor(), "waits for a replica"))}
		}
		return false, nil
	})
}

// watchDrain calls look with the managers' answers about the drain of a node until it returns true or an error.
func (c *Client) watchDrain(ctx context.Context, node string, look func(*shoalv1.ListVolumesResponse) (bool, error)) error {
	req := &shoalv1.WatchRequest{
		Volumes: &shoalv1.ListVolumesRequest{Drain: node}, Nodes: &shoalv1.ListNodesRequest{Refs: []string{node}},
	}
	return c.watchMoves(ctx, req, func(now *shoalv1.WatchResponse) (bool, error) {
		if n := now.GetNodes().GetNodes()[0]; n.GetAvailability() != spec.AvailabilityDrain {
			return true, fmt.Errorf("node %s was set to %s in the meantime", n.GetName(), n.GetAvailability())
		}
		return look(now.GetVolumes())
	})
}
