package cni

import (
	"context"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// If a thousand plugins worked at once, all of them would time out together. So they take turns.
// A turn is a lock on one byte of an empty file, which the kernel releases when the plugin ends.
// The file's modification time tells when a plugin last succeeded.
const (
	turns    = 128
	maxQueue = 3 * time.Minute // kubelet waits four minutes for a pod's sandbox
)

// inTurn runs fn when it is this plugin's turn. fn's context ends once no plugin has succeeded for
// the timeout, or after maxQueue, and late tells that. If counts is set, a success gives others time.
func inTurn(path string, timeout time.Duration, counts bool, fn func(context.Context) error) (late bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), maxQueue)
	defer cancel()
	go func() { // ends with ctx
		defer cancel()
		for left := timeout; left > 0 && left <= timeout && sleep.For(ctx, left); {
			info, err := os.Stat(path)
			if err != nil {
				return
			}
			left = timeout - time.Since(info.ModTime())
		}
	}()
	// Without the file, on a full disk for instance, the plugin works at once.
	if f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600); err == nil {
		defer f.Close()
		awaitTurn(ctx, f.Fd())
	}
	err = fn(ctx)
	if late = ctx.Err() != nil; counts && err == nil && !late {
		_ = os.Chtimes(path, time.Time{}, time.Now()) // else the others give up sooner
	}
	return late, err
}

// awaitTurn locks a byte of a file, unless ctx ends first.
func awaitTurn(ctx context.Context, fd uintptr) {
	lock := func(command, at int) error {
		return unix.FcntlFlock(fd, command, &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(at), Len: 1})
	}
	for at := range turns {
		if lock(unix.F_OFD_SETLK, at) == nil {
			return
		}
	}
	got := make(chan struct{})
	go func() { // ends with the process at the latest
		defer close(got)
		_ = lock(unix.F_OFD_SETLKW, rand.IntN(turns)) // without locks the plugin works at once
	}()
	select {
	case <-got:
	case <-ctx.Done():
	}
}
