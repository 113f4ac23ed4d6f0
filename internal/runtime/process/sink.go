package process

import (
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// sinkRoom is what a pipe takes of the output of a program that has ended,
// however slow its reader is: more than was on its way then.
const sinkRoom = 512 << 10

// sink passes output on to all who are attached. Write never fails: output goes to
// the task's log, whoever is gone.
type sink struct {
	mu    sync.Mutex
	pipes []*os.File // replaced by each change
}

func (s *sink) all() []*os.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pipes
}

func (s *sink) Write(b []byte) (int, error) {
	for _, w := range s.all() {
		// It blocks while the other end is slow, and the program with it.
		if _, err := w.Write(b); err != nil {
			s.drop(func(o *os.File) bool { return o == w })
		}
	}
	return len(b), nil
}

// add takes another pipe. It closes those without a reader, which a silent program would keep.
func (s *sink) add(w *os.File) {
	s.drop(unread)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pipes = append(slices.Clip(s.pipes), w)
}

func (s *sink) drop(gone func(*os.File) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var left []*os.File
	for _, w := range s.pipes {
		if gone(w) {
			_ = w.Close()
		} else {
			left = append(left, w)
		}
	}
	s.pipes = left
}

// unread reports whether the other end of a pipe is closed.
func unread(w *os.File) (closed bool) {
	if rc, err := w.SyscallConn(); err == nil {
		_ = rc.Control(func(fd uintptr) {
			fds := []unix.PollFd{{Fd: int32(fd)}}
			_, _ = unix.Poll(fds, 0)
			closed = fds[0].Revents&unix.POLLERR != 0
		})
	}
	return closed
}

func (s *sink) close() { s.drop(func(*os.File) bool { return true }) }

// finish makes room for the rest of the output, for its readers to take when they
// like.
func (s *sink) finish() {
	for _, w := range s.all() {
		if rc, err := w.SyscallConn(); err == nil {
			_ = rc.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, sinkRoom) })
		}
		_ = w.SetWriteDeadline(time.Now().Add(2 * time.Second))
	}
}
