package server

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
)

// replay lends a request's body to one attempt after another, as long as at most maxHeld bytes of it were read. The
// body may be a stream, so it can't be read in advance.
type replay struct {
	source io.Reader

	mu      sync.Mutex
	changed sync.Cond
	kept    []byte
	dropped bool  // kept lacks the body's start
	end     error // of the source
	filling bool
	reader  *replayReader // the one that is open
}

// newReplay returns the replay of a source, or of held if that is the whole body.
func newReplay(source io.Reader, held []byte) *replay {
	r := &replay{source: source, kept: held}
	if r.changed.L = &r.mu; held != nil {
		r.end = io.EOF
	}
	return r
}

// whole reports whether the body can still be read from its start.
func (r *replay) whole() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.dropped
}

// open returns a reader of the whole body, and ends the one before.
func (r *replay) open() (io.ReadCloser, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped {
		return nil, errors.New("the request's body is too large to send it again")
	}
	r.reader = &replayReader{replay: r}
	r.changed.Broadcast()
	return r.reader, nil
}

// fill reads more of the source. It has its own goroutine, so that a reader can end while the client sends nothing.
// clientBody.stop ends it.
func (r *replay) fill() {
	buf := buffers.Get().(*buffer)
	defer buffers.Put(buf)
	n, err := r.source.Read(buf[:])
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kept, r.end, r.filling = append(r.kept, buf[:n]...), err, false
	r.changed.Broadcast()
}

type replayReader struct {
	*replay
	at int // in kept
}

func (r *replayReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.reader == r && r.at == len(r.kept) && r.end == nil {
		if len(r.kept) > maxHeld {
			r.kept, r.at, r.dropped = slices.Delete(r.kept, 0, r.at), 0, true
		}
		if !r.filling {
			r.filling = true
			go r.fill()
		}
		r.changed.Wait()
	}
	if r.reader != r {
		return 0, http.ErrBodyReadAfterClose
	}
	n := copy(p, r.kept[r.at:])
	if r.at += n; r.at < len(r.kept) {
		return n, nil
	}
	return n, r.end
}

func (r *replayReader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reader == r {
		r.reader = nil
		r.changed.Broadcast()
	}
	return nil
}
