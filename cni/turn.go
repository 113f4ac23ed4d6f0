package cni

import (
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// If a thousand plugins worked at once, all of them would time out together. So they take turns.
// A turn is a lock on one byte of an empty file, which the kernel releases when the plugin ends.
// The file's modification time tells when a plugin last succeeded.
const (
	turns    = 64
	maxQueue = 3 * time.Minute // kubelet waits four minutes for a pod's sandbox
)

// turn is a plugin's place among the others of its node.
type turn struct {
	file *os.File // nil: the plugin works without a turn
	// since is when the plugin's time limit begins. Waiting doesn't count while others succeed.
	since time.Time
}

// takeTurn waits for a turn, but not once no plugin has succeeded for the timeout.
func takeTurn(path string, timeout time.Duration) *turn {
	begun := time.Now()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	t := &turn{f, begun}
	if err != nil {
		return t
	}
	fd := f.Fd()
	lock := func(command, at int) error {
		return unix.FcntlFlock(fd, command, &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(at), Len: 1})
	}
	for at := range turns {
		if lock(unix.F_OFD_SETLK, at) == nil {
			return t
		}
	}
	got := make(chan error, 1)
	go func() { got <- lock(unix.F_OFD_SETLKW, rand.IntN(turns)) }() // ends with the process at the latest
	for waiting := true; waiting && time.Since(t.since) < timeout && time.Since(begun) < maxQueue; {
		select {
		case <-got:
			waiting = false
		case <-time.After(time.Until(t.since.Add(timeout))):
		}
		if info, err := f.Stat(); err == nil && info.ModTime().After(t.since) && info.ModTime().Before(time.Now()) {
			t.since = info.ModTime()
		}
	}
	return t
}

// end gives the turn to the next plugin.
func (t *turn) end(succeeded bool) {
	if t.file == nil {
		return
	}
	if succeeded {
		_ = os.Chtimes(t.file.Name(), time.Time{}, time.Now()) // else the others give up sooner
	}
	_ = t.file.Close()
}
