package sim

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
)

// output has the lines of all runs of a task.
type output struct {
	mu    sync.Mutex
	lines []runtime.LogLine
	run   time.Time // when the last run was created
	file  string    // also gets the lines, as a shim writes them
}

func (o *output) beginRun() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.run = time.Now()
}

func (o *output) read() (lines []runtime.LogLine, run time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lines, o.run
}

// stream is one of a program's two outputs. Each write ends a line.
type stream struct {
	*output
	stderr bool
}

func (s stream) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for line := range bytes.Lines(bytes.Clone(b)) {
		l := runtime.LogLine{Time: time.Now(), Stderr: s.stderr, Line: bytes.TrimSuffix(line, []byte("\n"))}
		s.lines = append(s.lines, l)
		_ = os.MkdirAll(filepath.Dir(s.file), 0o700) // a program doesn't notice that its output is lost
		if f, err := os.OpenFile(s.file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err == nil {
			fmt.Fprintf(f, "%d %s %s\n", l.Time.UnixNano(), map[bool]string{false: "o", true: "e"}[l.Stderr], l.Line)
			_ = f.Close()
		}
	}
	return len(b), nil
}

func (p *programs) Logs(ctx context.Context, id string, o runtime.LogOptions) iter.Seq2[runtime.LogLine, error] {
	t, err := p.get(id)
	return func(yield func(runtime.LogLine, error) bool) {
		if err != nil {
			yield(runtime.LogLine{}, err)
			return
		}
		next := 0
		if lines, _ := t.output.read(); o.Tail != 0 {
			next = max(0, len(lines)-max(o.Tail, 0))
		}
		late := func(at time.Time) bool { return !o.Until.IsZero() && at.After(o.Until) }
		for {
			more := o.Follow && !late(time.Now())
			select {
			case <-t.ended:
				more = false
			default:
			}
			for lines, _ := t.output.read(); next < len(lines); next++ {
				if l := lines[next]; !l.Time.Before(o.Since) && !late(l.Time) && !yield(l, nil) {
					return
				}
			}
			if !more || !sleep.For(ctx, 20*time.Millisecond) {
				return
			}
		}
	}
}
