package dns

import (
	"container/list"
	"context"
	"sync"
)

// turns shares a limited resource among tasks: queries in progress, sockets, or the right to send.
// Tasks that wait are served in rotation. A task gets another turn only while it has fewer than
// twice as many as are free, so a task with thousands of queries always leaves some for others.
type turns struct {
	all, most int // how many there are, and how many one task may have

	mu   sync.Mutex
	free int
	ring list.List // of *share: the tasks that wait, the next in turn first
	of   map[*asking]*share
}

// asking is who asks: the server of one task. Its address is its identity.
type asking struct{ asker func() *Asker }

// share is what one task has and waits for.
type share struct {
	who     *asking
	held    int
	waiting list.List     // of *turn, the oldest first
	inRing  *list.Element // nil: nothing waits
}

// A turn is one unit of the resource, or a place in the queue for it.
type turn struct {
	given chan struct{} // closed when the unit is this turn's

	// Guarded by turns.mu.
	turns  *turns
	share  *share        // nil: released
	queued *list.Element // nil: given or released
}

func newTurns(all, most int) *turns {
	return &turns{all: all, most: most, free: all, of: map[*asking]*share{}}
}

// claim queues for a turn without waiting for it. The caller must release the turn.
func (t *turns) claim(who *asking) *turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.of[who]
	if s == nil {
		s = &share{who: who}
		t.of[who] = s
	}
	w := &turn{given: make(chan struct{}), turns: t, share: s}
	if s.inRing == nil && t.admits(s) {
		t.give(w)
		return w
	}
	w.queued = s.waiting.PushBack(w)
	if s.inRing == nil {
		s.inRing = t.ring.PushBack(s)
	}
	return w
}

// take waits for a turn. It returns nil if ctx ends first.
func (t *turns) take(ctx context.Context, who *asking) *turn {
	w := t.claim(who)
	select {
	case <-w.given:
		return w
	case <-ctx.Done():
		w.release()
		return nil
	}
}

// try returns a turn, or nil if the task would have to wait for it.
func (t *turns) try(who *asking) *turn {
	w := t.claim(who)
	if !w.ready() {
		w.release()
		return nil
	}
	return w
}

// used returns how many turns are given out.
func (t *turns) used() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all - t.free
}

// ready reports whether the turn was given.
func (w *turn) ready() bool {
	select {
	case <-w.given:
		return true
	default:
		return false
	}
}

// release passes the turn on, or leaves the queue. It does nothing for a nil or released turn.
func (w *turn) release() {
	if w == nil {
		return
	}
	t := w.turns
	t.mu.Lock()
	defer t.mu.Unlock()
	s := w.share
	if s == nil {
		return
	}
	if w.queued != nil {
		t.dequeue(w)
	} else {
		s.held--
		t.free++
		t.dispatch()
	}
	if w.share = nil; s.held == 0 && s.inRing == nil {
		delete(t.of, s.who)
	}
}

// The methods below need t.mu.

func (t *turns) admits(s *share) bool { return s.held < min(2*t.free, t.most) }

func (t *turns) give(w *turn) {
	t.free--
	w.share.held++
	close(w.given)
}

func (t *turns) dequeue(w *turn) {
	s := w.share
	s.waiting.Remove(w.queued)
	if w.queued = nil; s.waiting.Len() == 0 {
		t.ring.Remove(s.inRing)
		s.inRing = nil
	}
}

// dispatch gives free turns to the tasks that wait and may have more.
func (t *turns) dispatch() {
	for passed := 0; t.free > 0 && passed < t.ring.Len(); {
		s := t.ring.Front().Value.(*share)
		t.ring.MoveToBack(s.inRing)
		if !t.admits(s) {
			passed++
			continue
		}
		w := s.waiting.Front().Value.(*turn)
		t.dequeue(w)
		t.give(w)
		passed = 0
	}
}
