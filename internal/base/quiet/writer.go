package quiet

import (
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// patience is how long a Write waits for its line to be written.
	patience = 20 * time.Millisecond
	// closeWait is how long Close waits for the remaining lines.
	closeWait = 2 * time.Second
	// backlogMax bounds the bytes that wait. Further lines are lost.
	backlogMax = 4 << 20
)

// Writer keeps a log that stalls, such as a file on a lost disk, from stopping the goroutines that write to it. A Write
// usually returns when its line is written, so a crash loses nothing. Once a line is late, Writes return at once until
// the log has caught up.
type Writer struct {
	out  io.Writer
	lost func(lines int)

	mu      sync.Mutex
	backlog [][]byte
	size    int           // bytes in backlog
	dropped int           // lines since the last call of lost
	late    bool          // Writes don't wait
	drained chan struct{} // closed when the backlog is written; nil: it is
}

// NewWriter returns a Writer in front of out. When out works again after lines were lost, it calls lost, which may write.
func NewWriter(out io.Writer, lost func(lines int)) *Writer { return &Writer{out: out, lost: lost} }

// Write takes one line. It returns no error, because a log has no place for its own errors.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.size+len(line) > backlogMax && w.size > 0 {
		w.dropped++
	} else {
		w.backlog, w.size = append(w.backlog, slices.Clone(line)), w.size+len(line)
	}
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	drained, late := w.drained, w.late
	w.mu.Unlock()
	if !late && !closedWithin(drained, patience) {
		w.mu.Lock()
		w.late = w.late || w.drained == drained
		w.mu.Unlock()
	}
	return len(line), nil
}

// drain writes the backlog, and ends when it is empty.
func (w *Writer) drain() {
	for {
		w.mu.Lock()
		lines, dropped := w.backlog, w.dropped
		w.backlog, w.size, w.dropped = nil, 0, 0
		if len(lines) == 0 {
			close(w.drained)
			w.drained, w.late = nil, false
			w.mu.Unlock()
			return
		}
		w.mu.Unlock()
		for _, line := range lines {
			_, _ = w.out.Write(line)
		}
		if dropped > 0 {
			w.lost(dropped)
		}
	}
}

// Close waits briefly for the lines that are not written yet.
func (w *Writer) Close() {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained != nil {
		closedWithin(drained, closeWait)
	}
}

func closedWithin(ch <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ch:
		return true
	case <-t.C:
		return false
	}
}
