package onnode

import (
	"context"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/requests"
)

// answers counts the samples in which each task has answered a connection, or hasn't. The zero value is ready.
type answers struct {
	mu     sync.Mutex
	of     map[string]*sampled // by namespace
	closed bool
}

type sampled struct {
	requests.Answers
	answered, unanswered uint64
}

// add gives the counts of the tasks in some namespaces their totals, and stops watching all others.
func (a *answers) add(kernel requests.Reader, counts map[string]*shoalv1.CanaryCounts) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for netns, s := range a.of {
		if counts[netns] == nil {
			s.Close()
			delete(a.of, netns)
		}
	}
	reader, can := kernel.(requests.AnswerReader)
	for netns, out := range counts {
		s := a.of[netns]
		if s == nil && can && !a.closed {
			if watch, err := reader.Answers(netns); err == nil { // otherwise the task counts as untested
				if s = (&sampled{Answers: watch}); a.of == nil {
					a.of = map[string]*sampled{}
				}
				a.of[netns] = s
			}
		}
		if s == nil {
			continue
		}
		if answered, unanswered, _ := s.Sample(); answered {
			s.answered++
		} else if unanswered {
			s.unanswered++
		}
		out.Answered, out.Unanswered = s.answered, s.unanswered
	}
}

// Run lets the tasks' namespaces go when ctx ends.
func (c *Counter) Run(ctx context.Context) {
	<-ctx.Done()
	c.answers.mu.Lock()
	c.answers.closed = true
	c.answers.mu.Unlock()
	c.answers.add(nil, nil)
}
