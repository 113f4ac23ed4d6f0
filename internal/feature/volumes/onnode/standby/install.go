package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

// This file makes a standby's copy the node's volumes.

// Users names the containers that have a volume. With running, it leaves out those that have ended.
type Users = func(ctx context.Context, name string, running bool) ([]string, error)

// Install makes the copy the node's volumes, for a move. In a failover, another volume that is in the way gets a new name.
func (k *Keeper) Install(ctx context.Context, move *shoalv1.VolumeMove, users Users) error {
	release, err := k.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	d, store := k.disk, k.cfg.Store
	k.session = ""
	if d.Move != move.GetId() {
		if err := d.restore(ctx); err != nil {
			return err
		}
		if !d.complete() {
			return errors.New("the standby has no complete copy")
		}
		next := d.record
		next.Move = move.GetId()
		if err := d.save(next); err != nil {
			return err
		}
	}
	for {
		err := k.installAll(ctx, move, users)
		// A failover that gave up now would leave the only copy in two halves.
		begun := slices.ContainsFunc(k.Volumes(), func(name string) bool { return store.MoveOf(name) == move.GetId() })
		if err == nil || !begun || !move.GetFailover() {
			return err
		}
		k.cfg.Log.Warn("can't complete a failover; retrying", "error", err)
		if !sleep.For(ctx, firstRetry) {
			return err
		}
	}
}

func (k *Keeper) installAll(ctx context.Context, move *shoalv1.VolumeMove, users Users) (err error) {
	for _, name := range k.Volumes() {
		if k.cfg.Store.MoveOf(name) == move.GetId() {
			continue
		}
		using := func(running bool) volume.Users {
			return func(ctx context.Context) ([]string, error) { return users(ctx, name, running) }
		}
		if move.GetFailover() {
			err = k.setAside(ctx, name, using(true))
		}
		if err = cmp.Or(err, k.disk.lock(name)); err == nil {
			err = k.cfg.Store.InstallStandby(ctx, move.GetStandby(), move.GetId(), name, k.disk.Volumes[name].Labels, using(false))
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
	}
	return nil
}

func (k *Keeper) setAside(ctx context.Context, name string, running volume.Users) error {
	aside, err := k.cfg.Store.SetAside(ctx, name, running)
	if aside != "" {
		k.cfg.Log.Warn("a failover has renamed this node's earlier volume", "volume", name, "to", aside)
	}
	return err
}

// rescue keeps the copy of a standby that managers don't know who may never have known it: their state was restored, or
// the node is in another cluster. Its volumes get new names.
func (n *Node) rescue(ctx context.Context, id, era string) error {
	dir, err := n.cfg.Store.StandbyDir(id)
	if err != nil {
		return nil //nolint:nilerr // no agent has made it
	}
	d, err := openDisk(dir, nil)
	if err != nil || d.Era == era || !d.complete() {
		return err
	}
	if err := d.apply(ctx); err != nil {
		return err
	}
	for name, c := range d.Volumes {
		kept, err := n.cfg.Store.RescueStandby(id, name, d.Taken, c.Labels)
		if err != nil {
			return err
		}
		n.cfg.Log.Warn("the managers don't know a standby, so it stays as a volume", "of", name, "volume", kept)
	}
	return nil
}
