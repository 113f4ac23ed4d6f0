package client

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

const (
	logHeld     = 8 << 20 // bytes that are held for sorting; longer output is sorted in parts
	logLineCost = 200     // bytes that a held line takes beside its text
)

// inOrder returns a sink that holds the lines of several tasks, and passes them to s in order of time. After wait, or a
// call of release, lines pass as they come. The sink is safe for concurrent use.
func inOrder(s LogSink, wait time.Duration) (sink LogSink, release func()) {
	o := &logSorter{sink: s, latest: map[string]int64{}}
	timer := time.AfterFunc(wait, o.release)
	return LogSink{Line: o.line, Note: o.note}, func() { timer.Stop(); o.release() }
}

type logSorter struct {
	mu       sync.Mutex
	sink     LogSink
	held     []heldLine
	size     int
	latest   map[string]int64 // by task ID; keeps a task's lines in their order if its clock goes back
	released bool
}

type heldLine struct {
	at   int64
	task *shoalv1.Task
	line *shoalv1.LogsResponse
}

func (o *logSorter) line(t *shoalv1.Task, m *shoalv1.LogsResponse) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.released {
		o.sink.Line(t, m)
		return
	}
	o.latest[t.Id] = max(o.latest[t.Id], m.AtNs)
	o.held = append(o.held, heldLine{o.latest[t.Id], t, proto.CloneOf(m)})
	o.size += len(m.Line) + logLineCost
	if o.size > logHeld {
		o.flush()
	}
}

func (o *logSorter) note(t *shoalv1.Task, text string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t == nil { // a note on the service follows the lines before it
		o.flush()
	}
	o.sink.Note(t, text)
}

func (o *logSorter) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.released = true
	o.flush()
}

func (o *logSorter) flush() {
	slices.SortStableFunc(o.held, func(a, b heldLine) int { return cmp.Compare(a.at, b.at) })
	for _, h := range o.held {
		o.sink.Line(h.task, h.line)
	}
	o.held, o.size = nil, 0
}
