package process

import (
	"bytes"
	"errors"
	"sync"
	"time"
)

const (
	// spoolRoom bounds the output that waits for the disk, in bytes.
	spoolRoom = 1 << 20
	// diskPatience is how long a shim waits for one write before it goes on without the disk.
	diskPatience = 2 * time.Second
)

var errStalls = errors.New("the disk stalls")

// spool holds a task's output until the disk has taken it. A program that writes faster than the disk waits, and loses
// nothing. If the disk stalls, the program goes on, and lines beyond spoolRoom are dropped.
type spool struct {
	// store writes whole lines. dropped is the number of lines that were dropped before them.
	store func(lines []byte, dropped int)
	tell  func(error) // is called when the spool begins to drop lines

	mu       sync.Mutex
	lines    []byte
	dropped  int           // after lines
	began    time.Time     // of the write in progress
	progress chan struct{} // closed when that write ends; nil: the disk has everything
}

// add takes a line. Without flush, the line may wait for the next one.
func (s *spool) add(kind byte, line []byte, flush bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for waits := s.dropped == 0; waits && len(s.lines) >= spoolRoom; {
		waits = s.await()
	}
	if len(s.lines) >= spoolRoom {
		s.dropped++
		if s.dropped == 1 {
			s.tell(errStalls)
		}
		return
	}
	s.lines = appendLine(s.lines, kind, line)
	if flush || len(s.lines) >= maxPending {
		s.start()
	}
}

// flush returns when the disk has all lines, or stalls.
func (s *spool) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start()
	for waits := true; waits; {
		waits = s.progress != nil && s.await()
	}
}

// start has the lines written, unless that goes on already. s.mu is held.
func (s *spool) start() {
	if s.progress == nil && len(s.lines) > 0 {
		s.began, s.progress = time.Now(), make(chan struct{})
		go s.drain()
	}
}

// await waits for the write in progress, and reports false if that stalls. s.mu is held, except during the wait.
func (s *spool) await() bool {
	s.start()
	progress, limit := s.progress, time.NewTimer(time.Until(s.began.Add(diskPatience)))
	defer limit.Stop()
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-progress:
		return true
	case <-limit.C:
	}
	select { // a shim that was paused finds both at once
	case <-progress:
		return true
	case <-time.After(100 * time.Millisecond):
		return false
	}
}

// drain writes until no line is left.
func (s *spool) drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for gap := 0; ; s.began, s.progress = time.Now(), make(chan struct{}) {
		lines, dropped := s.lines, s.dropped
		s.lines, s.dropped = nil, 0
		s.mu.Unlock()
		s.store(lines, gap)
		s.mu.Lock()
		close(s.progress)
		gap = dropped
		if gap == 0 && len(s.lines) == 0 {
			s.progress = nil
			return
		}
	}
}

// store is the spool's way to the files.
func (l *logWriter) store(lines []byte, dropped int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if dropped > 0 {
		l.lost, l.why = l.lost+dropped, errStalls
	}
	for line := range bytes.Lines(lines) {
		if at := l.size + int64(len(l.buf)); at > 0 && at+int64(len(line)) > l.most {
			l.rotate()
		}
		l.buf = append(l.buf, line...)
		l.lines++
		if len(l.buf) >= maxPending {
			l.put()
		}
	}
	// The note of a loss alone may fit on a disk that has just refused lines, and would say that the loss is over.
	if len(l.buf) > 0 || dropped > 0 {
		l.put()
	}
	if dropped > 0 && l.lost > 0 {
		time.AfterFunc(logRetry, l.again)
	}
}
