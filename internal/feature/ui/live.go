package ui

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// events writes server-sent events.
type events struct {
	w   http.ResponseWriter
	rc  *http.ResponseController
	zip *gzip.Writer // nil: not compressed
	to  io.Writer
}

const (
	// sendTimeout is how long a browser may take to read.
	sendTimeout = 30 * time.Second
	// alive is between signs of life. A browser that hears none calls again.
	alive = 10 * time.Second
)

func newEvents(w http.ResponseWriter, r *http.Request) *events {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("X-Accel-Buffering", "no") // nginx
	e := &events{w: w, rc: http.NewResponseController(w), to: w}
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		e.zip, _ = gzip.NewWriterLevel(w, gzip.BestSpeed) // a valid level
		e.to = e.zip
	}
	return e
}

// send sends a value, or a sign of life if it is nil.
func (e *events) send(v any) error {
	_ = e.rc.SetWriteDeadline(time.Now().Add(sendTimeout)) // where there are any
	var err error
	if v == nil {
		_, err = io.WriteString(e.to, ":\n\n")
	} else {
		b, merr := json.Marshal(v)
		if merr != nil {
			return merr
		}
		_, err = e.to.Write(append(append([]byte("data: "), b...), "\n\n"...))
	}
	if err == nil && e.zip != nil {
		err = e.zip.Flush()
	}
	if err == nil {
		err = e.rc.Flush()
	}
	return err
}

// pump sends what take returns at an interval, and signs of life. It ends when the browser leaves,
// its session ends, or over is closed.
func (s *Server) pump(w http.ResponseWriter, r *http.Request, every time.Duration, over <-chan struct{}, take func() (any, bool)) {
	out := newEvents(w, r)
	news, life := time.NewTicker(every), time.NewTicker(alive)
	defer news.Stop()
	defer life.Stop()
	for err, more := out.send(nil), true; err == nil && more; {
		select {
		case <-r.Context().Done():
			return
		case <-s.ctx.Done():
			return
		case <-life.C:
			ses := s.sessions.of(r)
			if ses == nil {
				return
			}
			s.followUser(ses)
			err = out.send(nil)
			continue
		case <-over:
			more = false
		case <-news.C:
		}
		if v, ok := take(); ok {
			err = out.send(v)
		}
	}
}

// live streams the state of the cluster: all of it at first, then what changed.
func (s *Server) live(w http.ResponseWriter, r *http.Request, _ *session) error {
	f, sub := s.subscribe()
	defer f.unsubscribe(sub)
	s.pump(w, r, gather, nil, func() (any, bool) {
		u := f.take(sub)
		return u, u != nil
	})
	return nil
}

// linger is how long the cluster is still read after the last browser has gone.
const linger = 30 * time.Second

// subscribe adds a browser to the feed, which it starts for the first one.
func (s *Server) subscribe() (*feed, *subscriber) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.feed == nil {
		f := newFeed(s.cfg.Client, s.mayReadLogs)
		if s.feed = f; s.ctx.Err() == nil {
			s.wg.Go(func() { s.runWhileWatched(f) })
		}
	}
	return s.feed, s.feed.subscribe()
}

func (s *Server) runWhileWatched(f *feed) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	s.wg.Go(func() { f.run(ctx) })
	for last := time.Now(); sleep.For(ctx, time.Second); {
		s.mu.Lock()
		if f.watched() {
			last = time.Now()
		} else if time.Since(last) > linger {
			s.feed = nil
			cancel()
		}
		s.mu.Unlock()
	}
}
