// Package logsend sends a task's output to the journal or to a syslog server. A receiver that is slow or gone never
// holds up the task: lines wait in a queue of limited size, and those that don't fit are counted.
package logsend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	maxQueue   = 1 << 20 // bytes that wait for the receiver
	lineCost   = 64      // bytes that a line takes in the queue beside its text
	retryAfter = time.Second
)

var errSlow = errors.New("the receiver is too slow")

// Config describes a task whose output is sent.
type Config struct {
	ID, Name string
	Spec     spec.TaskSpec
	// Dial connects to a syslog server, from the node's network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Tell gets the reason why lines don't reach the receiver, and nil when they do again.
	Tell func(error)
}

type line struct {
	at     time.Time
	stderr bool
	text   []byte
}

// receiver sends one line. After an error it gets the same line again.
type receiver func(context.Context, line) error

// Sender sends lines in their order. The methods of a nil Sender do nothing.
type Sender struct {
	to   receiver
	tell func(error)
	wake chan struct{}

	mu      sync.Mutex
	queue   []line
	size    int
	dropped int // since the last line of the queue
	fault   error
}

// New returns a Sender for the task's log driver, or nil if that sends nothing. Call Run.
func New(cfg Config) (*Sender, error) {
	tag, err := cfg.Spec.Log.ExpandTag(cfg.ID, cfg.Name, cfg.Spec)
	if err != nil {
		return nil, err
	}
	s := &Sender{tell: cfg.Tell, wake: make(chan struct{}, 1)}
	switch cfg.Spec.Log.Driver {
	case spec.LogJournald:
		s.to = toJournal(cfg, tag)
	case spec.LogSyslog:
		s.to, err = toSyslog(cfg, tag)
	default:
		s = nil
	}
	return s, err
}

// Add queues a line. It never waits.
func (s *Sender) Add(stderr bool, text []byte) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Once the queue is full it first has to empty, so that one note stands for all lines that are missing.
	if s.dropped > 0 || s.size+len(text)+lineCost > maxQueue {
		if s.dropped++; s.fault == nil {
			s.setFault(errSlow)
		}
		return
	}
	s.push(line{time.Now(), stderr, bytes.Clone(text)})
}

// push adds a line to the queue. s.mu is held.
func (s *Sender) push(l line) {
	s.queue, s.size = append(s.queue, l), s.size+len(l.text)+lineCost
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// setFault tells when lines begin or cease to be held up. s.mu is held.
func (s *Sender) setFault(err error) {
	if (err == nil) != (s.fault == nil) {
		s.tell(err)
	}
	s.fault = err
}

// first returns the oldest line of the queue.
func (s *Sender) first() (line, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		return line{}, false
	}
	return s.queue[0], true
}

// sent takes the result for the oldest line of the queue.
func (s *Sender) sent(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.setFault(err)
		return
	}
	s.size -= len(s.queue[0].text) + lineCost
	s.queue[0] = line{}
	s.queue = s.queue[1:]
	if s.dropped > 0 && len(s.queue) == 0 {
		note := fmt.Appendf(nil, "[shoal: %d lines were not sent: %v; 'shoal logs' has them]", s.dropped, s.fault)
		s.dropped = 0
		s.push(line{time.Now(), true, note})
	}
	if s.dropped == 0 {
		s.setFault(nil)
	}
}

// Run sends lines until ctx ends.
func (s *Sender) Run(ctx context.Context) {
	for s != nil && ctx.Err() == nil {
		l, ok := s.first()
		if !ok {
			select {
			case <-ctx.Done():
			case <-s.wake:
			}
			continue
		}
		err := s.to(ctx, l)
		if s.sent(err); err != nil {
			sleep.For(ctx, retryAfter)
		}
	}
}

// Flush waits until the queue is empty, or for a time at most. It doesn't wait for a receiver that fails.
func (s *Sender) Flush(most time.Duration) {
	for end := time.Now().Add(most); s != nil && time.Now().Before(end); time.Sleep(time.Millisecond) {
		s.mu.Lock()
		over := len(s.queue) == 0 || s.fault != nil && !errors.Is(s.fault, errSlow)
		s.mu.Unlock()
		if over {
			return
		}
	}
}
