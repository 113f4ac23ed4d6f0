package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/moment"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

// direct writes the archive from the volume itself, and then looks whether that has changed. uses is the store's count
// from before the list of writers.
func (e *Export) direct(ctx context.Context, v volume.Volume, writers []moment.Task, uses int, out io.Writer) error {
	if writers := moment.Running(writers); len(writers) > 0 {
		var names []string
		for _, t := range writers {
			names = append(names, t.Name)
		}
		err := e.Warn(fmt.Sprintf("the archive may be inconsistent: %s can write to volume %s meanwhile", strings.Join(names, ", "), v.Name))
		if err != nil {
			return err
		}
		return volume.Export(ctx, v.Path, out)
	}
	before, err := treesync.Fingerprint(ctx, v.Path)
	if err != nil {
		return err
	}
	body := &withoutEnd{out: out}
	if err := volume.Export(ctx, v.Path, body); err != nil {
		return err
	}
	after, err := treesync.Fingerprint(ctx, v.Path)
	switch {
	case err != nil || after == before:
	case !e.NoPause && (e.Store.Uses(v.Name) != uses || slices.ContainsFunc(e.Writers(ctx, v), moment.Task.Active)):
		err = errors.New("a task has begun to write to it during the export: export it again")
	case !e.NoPause:
		err = errors.New("a program that is no task of this node has changed it during the export: stop that program, or " + noPause)
	default:
		err = e.Warn(fmt.Sprintf("the archive may be inconsistent: volume %s has changed during the export", v.Name))
	}
	if err == nil {
		_, err = out.Write(body.end)
	}
	return err
}

// unchanged writes the archive from a volume whose writers run, and ends it only if no file has changed meanwhile.
// why says why it can't pause them for a copy, detail says that in full, and remedy is what users can do about it.
func (e *Export) unchanged(ctx context.Context, v volume.Volume, why, detail error, remedy string, out io.Writer) error {
	before, err := treesync.Fingerprint(ctx, v.Path)
	if err != nil {
		return err
	}
	// A write to a mapped file can leave its times as they are, so the files are read twice.
	body, first, second := &withoutEnd{out: out}, sha256.New(), sha256.New()
	for _, w := range []io.Writer{io.MultiWriter(body, first), second} {
		if err := volume.Export(ctx, v.Path, w); err != nil {
			return err
		}
	}
	after, err := treesync.Fingerprint(ctx, v.Path)
	if err != nil {
		return err
	}
	if after != before || !bytes.Equal(first.Sum(nil), second.Sum(nil)) {
		return fmt.Errorf("its files have changed during the export, and %w. %s, or %s", detail, remedy, noPause)
	}
	if err := e.Warn(fmt.Sprintf("%v, so an export of volume %s succeeds only if no file changes meanwhile", why, v.Name)); err != nil {
		return err
	}
	_, err = out.Write(body.end)
	return err
}

// endSize is the length of the two empty blocks that end a tar archive.
const endSize = 1024

// withoutEnd passes on all but the last endSize bytes.
type withoutEnd struct {
	out io.Writer
	end []byte
}

func (w *withoutEnd) Write(b []byte) (int, error) {
	w.end = append(w.end, b...)
	if n := len(w.end) - endSize; n > 0 {
		if _, err := w.out.Write(w.end[:n]); err != nil {
			return 0, err
		}
		w.end = append(w.end[:0], w.end[n:]...)
	}
	return len(b), nil
}
