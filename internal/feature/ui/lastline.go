package ui

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// lastLineTail is how many lines are read to find one that isn't empty.
const lastLineTail = 10

// sameMoment is how much later than a line of standard error one of standard output can be noted that was written before it.
const sameMoment = 100 * time.Millisecond

// lastLines reads the last line of output of the replicas that problems are about, one at a time.
type lastLines struct {
	mu sync.Mutex
	by map[string]*lastLine // by service ID
}

type lastLine struct {
	service string // its name
	task    *shoalv1.Task
	due     time.Time // when to read it; zero: it was read
	text    string    // of the task, or of the one before it until then
}

// of returns the last line of a service's task as far as it is known, and has it read.
func (l *lastLines) of(s *shoalv1.Service, t *shoalv1.Task) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t == nil || t.Node == "" {
		delete(l.by, s.Id)
		return ""
	}
	was := l.by[s.Id]
	if was != nil && was.task.Id == t.Id {
		return was.text
	}
	now := &lastLine{service: s.GetSpec().GetName(), task: proto.CloneOf(t), due: time.Now()}
	if was != nil && was.task.Revision == t.Revision {
		now.text = was.text // a crash loop's line doesn't flicker
	}
	if l.by == nil {
		l.by = map[string]*lastLine{}
	}
	l.by[s.Id] = now
	return now.text
}

func (l *lastLines) forget(service string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.by, service)
}

// next returns the line that has been due for longest; nil if none is due.
func (l *lastLines) next() (first *lastLine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for _, x := range l.by {
		if !x.due.IsZero() && !x.due.After(now) && (first == nil || x.due.Before(first.due)) {
			first = x
		}
	}
	return first
}

// run reads until ctx ends. It calls changed with the name of each service whose line it has read.
func (l *lastLines) run(ctx context.Context, c *client.Client, changed func(service string)) {
	for sleep.For(ctx, gather) {
		x := l.next()
		if x == nil {
			continue
		}
		text, err := readLastLine(ctx, c, x.task)
		l.mu.Lock()
		if x.text, x.due = text, (time.Time{}); err != nil {
			x.due = time.Now().Add(time.Minute)
		}
		l.mu.Unlock()
		changed(x.service)
	}
}

func readLastLine(ctx context.Context, c *client.Client, t *shoalv1.Task) (last string, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodeWait)
	defer cancel()
	var lastError string // the two streams are read side by side, so their order isn't sure
	var at, errorAt int64
	line := func(_ *shoalv1.Task, m *shoalv1.LogsResponse) {
		text := prose.Short(plainLine(m.GetLine()))
		if text != "" {
			last, at = text, m.GetAtNs()
		}
		if text != "" && m.GetStderr() {
			lastError, errorAt = text, m.GetAtNs()
		}
	}
	// TaskLogs may change the task.
	err = c.TaskLogs(ctx, proto.CloneOf(t), client.LogOptions{Tail: lastLineTail}, client.LogSink{Line: line, Note: func(*shoalv1.Task, string) {}})
	if time.Duration(at-errorAt) < sameMoment {
		last = lastError
	}
	return last, err
}
