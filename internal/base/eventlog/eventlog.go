// Package eventlog remembers the last events, and streams them to those who watch.
package eventlog

import (
	"context"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// memory is how many events are remembered.
const memory = 1024

// Log is a list of events. Its zero value is ready for use.
type Log struct {
	mu      sync.Mutex
	first   uint64 // number of ring[0]
	ring    []*shoalv1.Event
	changed chan struct{} // closed by the next Add; nil: nobody waits
}

// Add appends events, and sets their time. Nobody may change them afterwards.
func (l *Log) Add(at time.Time, events ...*shoalv1.Event) {
	if len(events) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range events {
		e.AtMs, e.AtNs = at.UnixMilli(), at.UnixNano()
	}
	l.ring = append(l.ring, events...)
	if over := len(l.ring) - memory; over > 0 {
		l.ring, l.first = l.ring[over:], l.first+uint64(over)
	}
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// from returns the events from a number on, the number after the last, and a channel that is closed when there
// are more.
func (l *Log) from(n uint64) ([]*shoalv1.Event, uint64, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	end := l.first + uint64(len(l.ring))
	return slices.Clone(l.ring[min(max(n, l.first), end)-l.first:]), end, l.changed
}

// Stream sends the events that a request asks for, until these or ctx end. It first sends nil, which tells a client
// that it misses nothing from then on.
func (l *Log) Stream(ctx context.Context, req *shoalv1.EventsRequest, send func(*shoalv1.Event) error) error {
	since, until := req.GetSinceMs(), req.GetUntilMs()
	var next uint64
	if since <= 0 {
		_, next, _ = l.from(0)
	}
	if err := send(nil); err != nil {
		return err
	}
	var over <-chan time.Time
	if until > 0 {
		t := time.NewTimer(time.Until(time.UnixMilli(until)))
		defer t.Stop()
		over = t.C
	}
	for last := false; ; {
		events, after, changed := l.from(next)
		for _, e := range events {
			if e.GetAtMs() < since || until > 0 && e.GetAtMs() > until {
				continue
			}
			if err := send(e); err != nil {
				return err
			}
		}
		if next = after; last {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-over:
			last = true
		case <-changed:
		}
	}
}
