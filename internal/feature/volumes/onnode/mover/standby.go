package mover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/standby"
)

// This file has the moves whose target keeps a standby of the volumes. Their rounds are the standby's, so that its copy
// stays one of a moment if the source dies.

// lastWordsWait is how long a failover waits for the last changes of a source that seems to be up.
const lastWordsWait = 5 * time.Second

// ServeStandby answers the node of a standby.
func (m *Mover) ServeStandby(ctx context.Context, stream standby.Stream) error {
	if m == nil {
		return errNoVolumes()
	}
	return sourceError(m.standbys.Serve(ctx, stream, func(ctx context.Context, move, node, name string) error {
		req := &shoalv1.VolumeReadRequest{Node: node, Move: move, Name: name, Final: true}
		if err := m.permit(ctx, req); err != nil {
			return err
		}
		return m.fence(ctx, req)
	}))
}

func (c *copying) sourceIsDown() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.move(c.of.GetId()).GetFromDown()
}

// standbyRound brings the standby up to date. Only the final round needs to end with a moment.
func (c *copying) standbyRound(ctx context.Context, k *standby.Keeper, final bool) error {
	move := ""
	if final {
		move = c.of.GetId()
	}
	for limit := time.Now().Add(giveUpAfter); ; {
		err := k.Round(ctx, move)
		if err == nil || !final && errors.Is(err, standby.ErrMissed) {
			return nil
		}
		lasting := isLasting(err) || errors.Is(err, standby.ErrRefused) || c.sourceIsDown()
		if lasting || time.Now().After(limit) || !sleep.For(ctx, retryEvery) {
			if rpc, ok := errors.AsType[*connect.Error](err); ok {
				err = rpc.Unwrap()
			}
			return fmt.Errorf("can't bring the standby on %s up to date: %w", c.of.GetToName(), err)
		}
	}
}

// installStandby gets the last changes, and makes the standby the node's volumes.
func (c *copying) installStandby(ctx context.Context, k *standby.Keeper) error {
	context.AfterFunc(ctx, k.Hold()) // when the managers have taken the step, or have ended the move
	if c.of.GetFailover() {
		c.older = !c.lastWords(ctx, k)
	} else if err := c.standbyRound(ctx, k, true); err != nil {
		return err
	}
	if err := k.Install(ctx, c.of, c.cfg.Users); err != nil {
		return fmt.Errorf("%s can't use its standby: %w", c.of.GetToName(), err)
	}
	return nil
}

// lastWords tries to get the last changes of a failover's source, and reports whether the standby has them.
func (c *copying) lastWords(ctx context.Context, k *standby.Keeper) bool {
	if c.sourceIsDown() {
		k.Interrupt()
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lastWordsWait)
	defer cancel()
	if k.Round(ctx, c.of.GetId()) == nil {
		return true
	}
	k.Interrupt()
	return false
}
