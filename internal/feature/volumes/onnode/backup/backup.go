// Package backup exports a volume as it is at one moment, also while tasks write to it.
//
// It copies a volume in use to a scratch directory in rounds, as a move does, and freezes the writers only for the last
// round. The archive is made from that copy, so a slow reader delays no writer.
package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

const (
	// maxPauses is how often an export pauses the writers before it gives up.
	maxPauses = 4
	// startWait is how long an export waits for a writer that is being started.
	startWait  = time.Minute
	retryEvery = 100 * time.Millisecond

	noPause = "add --no-pause for an archive that may be inconsistent"
)

var (
	errDisturbed = errors.New("its writers were started, stopped or sent a signal during each pause: try again later")
	errNoRoom    = errors.New("the node has no room for a temporary copy")
	errStarting  = errors.New("a task that writes to it is still being started: try again later")
)

// Export is one export of a volume.
type Export struct {
	Store   *volume.Store
	Volume  string
	NoPause bool // read the files while their writers run
	// TempDir is the directory for the copy; empty: that of the volumes.
	TempDir string

	// Tasks lists the node's tasks, and Freeze is runner.Tasks.Freeze. Both are nil on a node without tasks.
	Tasks  func(context.Context) []Task
	Freeze func(ctx context.Context, ids []string) (thaw func() (pause time.Duration, held bool), err error)
	// Others names the tasks of other nodes that may write to a volume on shared storage. It may be nil.
	Others func(context.Context) ([]string, error)

	// Note and Warn pass a line on to the user. They are never called while a task is frozen.
	Note, Warn func(text string) error
	Log        *slog.Logger
}

// Run writes the archive. After an error the archive has no end, so an import refuses it.
func (e *Export) Run(ctx context.Context, out io.Writer) error {
	v, release, err := e.Store.Open(ctx, e.Volume)
	if err != nil {
		return err
	}
	release = sync.OnceFunc(release)
	defer release()
	if err := e.checkTempDir(v); err != nil {
		return fmt.Errorf("export volume %s: %w", v.Name, err)
	}
	uses := e.Store.Uses(v.Name)
	if why := e.unpaused(ctx, v); why != nil {
		err = e.unchanged(ctx, v, why, why, "Stop the other writers", out)
	} else if writers := e.writers(ctx, v); e.NoPause || !slices.ContainsFunc(writers, Task.active) {
		err = e.direct(ctx, v, writers, uses, out)
	} else if err = e.staged(ctx, v, release, out); errors.Is(err, errNoRoom) {
		err = e.unchanged(ctx, v, errNoRoom, err, "Make room, put the copy on another disk with --temp-dir, stop its writers", out)
	}
	if err != nil {
		return fmt.Errorf("export volume %s: %w", v.Name, err)
	}
	return nil
}

// unpaused says why the export can't pause all writers of a volume, or returns nil.
func (e *Export) unpaused(ctx context.Context, v volume.Volume) error {
	if e.NoPause || e.Others == nil || !IsShared(v) {
		return nil
	}
	others, err := e.Others(ctx)
	if err != nil {
		return errors.New("no manager can tell whether other nodes write to its shared storage")
	}
	if len(others) > 0 {
		return fmt.Errorf("this node can't pause task %s", spec.Few(others))
	}
	return nil
}

// checkTempDir returns an error unless the copy can be made in TempDir.
func (e *Export) checkTempDir(v volume.Volume) error {
	if e.TempDir == "" {
		return nil
	}
	dir, err := filepath.EvalSymlinks(e.TempDir)
	if info, failed := os.Stat(dir); err != nil || failed != nil || !info.IsDir() || !filepath.IsAbs(e.TempDir) {
		return fmt.Errorf("--temp-dir %s: use the absolute path of a directory on the volume's node", e.TempDir)
	}
	if files, err := filepath.EvalSymlinks(v.Path); err == nil && strings.HasPrefix(dir+"/", files+"/") {
		return fmt.Errorf("--temp-dir %s is in the volume itself: use a directory on another disk", e.TempDir)
	}
	return nil
}

// staged writes the archive from a copy. It calls release when it has that copy.
func (e *Export) staged(ctx context.Context, v volume.Volume, release func(), out io.Writer) error {
	dir, remove, err := e.Store.ScratchIn(e.TempDir)
	if err != nil {
		return explained(err)
	}
	defer func() {
		if err := remove(); err != nil {
			e.Log.Warn("can't remove the temporary copy of an export", "volume", v.Name, "error", err)
		}
	}()
	paused := pauses{}
	mirror := treesync.NewMirror(v.Path, dir)
	err = errors.Join(e.copy(ctx, v, mirror, &paused), mirror.Close())
	if err == nil {
		release()
	}
	if len(paused.tasks) > 0 {
		if failed := e.Note(paused.String()); err == nil {
			err = failed
		}
	}
	if err != nil {
		return explained(err)
	}
	return volume.Export(ctx, dir, out)
}

// IsShared reports whether other nodes may have the same files.
func IsShared(v volume.Volume) bool {
	return v.Plugin != "" || slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3", "ceph"}, v.Options["type"])
}

// explained adds the ways on to an error of the copy.
func explained(err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", errNoRoom, err)
	case errors.Is(err, context.Canceled), errors.Is(err, errDisturbed), errors.Is(err, errStarting):
		return err
	}
	return fmt.Errorf("%w, or %s", err, noPause)
}

// copy makes the mirror a copy of one moment.
func (e *Export) copy(ctx context.Context, v volume.Volume, mirror *treesync.Mirror, paused *pauses) error {
	for tries, limit := 0, (time.Time{}); ; {
		if err := treesync.CatchUp(func() (int64, error) { return mirror.Round(ctx, false) }); err != nil {
			return err
		}
		switch err := e.lastRound(ctx, v, mirror, paused); {
		case errors.Is(err, errStarting):
			if limit.IsZero() {
				limit = time.Now().Add(startWait)
			} else if time.Now().After(limit) {
				return err
			}
		case errors.Is(err, errDisturbed), errors.Is(err, treesync.ErrChanged), errors.Is(err, treesync.ErrLeased):
			if tries++; tries == maxPauses {
				return err
			}
		default:
			return err
		}
		if !sleep.For(ctx, retryEvery) {
			return ctx.Err()
		}
	}
}

// lastRound copies the last changes while the writers are frozen, and no other can start.
func (e *Export) lastRound(ctx context.Context, v volume.Volume, mirror *treesync.Mirror, paused *pauses) error {
	release, err := e.Store.Reserve(ctx, v.Name)
	if err != nil {
		return err
	}
	defer release()
	before := e.writers(ctx, v)
	if slices.ContainsFunc(before, Task.starting) {
		return errStarting
	}
	var ids []string
	for _, t := range running(before) {
		ids = append(ids, t.ID)
	}
	thaw, err := e.Freeze(ctx, ids)
	if err != nil {
		return err
	}
	_, err = mirror.Round(ctx, true)
	after := e.writers(ctx, v)
	pause, held := thaw()
	paused.add(running(before), pause)
	if ctx.Err() == nil && (!held || slices.ContainsFunc(after, Task.starting) || !samePrograms(before, after)) {
		return errDisturbed
	}
	return errors.Join(err, ctx.Err())
}

// pauses sums up how long an export has frozen the writers.
type pauses struct {
	tasks []string
	count int
	total time.Duration
}

func (p *pauses) add(tasks []Task, pause time.Duration) {
	if pause == 0 {
		return
	}
	p.count, p.total = p.count+1, p.total+pause
	for _, t := range tasks {
		if !t.Status.Paused && !slices.Contains(p.tasks, t.Name) {
			p.tasks = append(p.tasks, t.Name)
		}
	}
}

func (p *pauses) String() string {
	text := fmt.Sprintf("paused %s for %.3fs", strings.Join(p.tasks, ", "), p.total.Seconds())
	if p.count > 1 {
		text += fmt.Sprintf(" in %d tries", p.count)
	}
	return text + " to copy the last changes"
}
