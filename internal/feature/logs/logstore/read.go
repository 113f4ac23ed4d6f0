package logstore

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/model/logsearch"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

const (
	// batchBytes is about how much an answer has.
	batchBytes = 128 << 10
	// beatEvery is how often an empty answer tells the caller that a search goes on.
	beatEvery = 2 * time.Second
)

// segment is one file of a task.
type segment struct {
	path  string
	open  *os.File // of a task's own directory, where its name can change; else nil
	first int64
	size  int64
	last  time.Time // when it was last changed
}

// source is the output of one task.
type source struct {
	name, service string
	live          bool
	segments      []segment // oldest first
}

// Read answers a request with the lines that the node has now. Its memory doesn't grow with the output.
func (s *Store) Read(ctx context.Context, r *shoalv1.ReadLogsRequest, p *logsearch.Pattern, send func(*shoalv1.ReadLogsResponse) error) error {
	out := &shoalv1.ReadLogsResponse{DroppedNs: map[string]int64{}}
	sources, err := s.sources(r.GetServices(), out.GetDroppedNs())
	defer func() {
		for _, from := range sources {
			from.close()
		}
	}()
	if err != nil {
		return err
	}
	due := time.Now().Add(beatEvery)
	beat := func() error {
		if time.Now().Before(due) {
			return ctx.Err()
		}
		due = time.Now().Add(beatEvery)
		return send(&shoalv1.ReadLogsResponse{})
	}
	q := query{beat: beat, pattern: p, since: r.GetSinceNs(), until: cmp.Or(r.GetUntilNs(), math.MaxInt64)}
	var open cursors
	defer func() {
		for _, c := range open {
			c.close()
		}
	}()
	for next, size := 0, 0; next < len(sources) || len(open) > 0; {
		// A task's files are opened only when the merge has reached its time.
		if next < len(sources) && (len(open) == 0 || sources[next].segments[0].first <= open[0].line.at) {
			from := sources[next]
			out.Sources = append(out.Sources, &shoalv1.ReadLogsResponse_Source{Name: from.name, Service: from.service, LastNs: from.lastTime()})
			size += len(from.name)
			c, err := q.open(from, uint32(next), int(r.GetTail()))
			if err != nil {
				return err
			}
			if c != nil {
				heap.Push(&open, c)
			}
			next++
		} else {
			c := open[0]
			out.Lines = append(out.Lines, &shoalv1.ReadLogsResponse_Line{Source: c.number, AtNs: c.line.at, Stderr: c.line.stderr, Text: slices.Clone(c.line.text)})
			size += len(c.line.text) + 20
			if err := open.advance(); err != nil {
				return err
			}
		}
		if size >= batchBytes {
			if err := send(out); err != nil {
				return err
			}
			out, size = &shoalv1.ReadLogsResponse{}, 0
		}
	}
	return send(out)
}

// sources returns the tasks of some services that have output, by the times of their first lines. It fills in dropped.
func (s *Store) sources(services []string, dropped map[string]int64) ([]*source, error) {
	byName, asked := map[string]*source{}, map[string]bool{}
	note := func(service, dir string) {
		if at := droppedIn(dir); !at.IsZero() {
			dropped[service] = max(dropped[service], at.UnixNano())
		}
	}
	for _, id := range services {
		asked[id] = spec.IsID(id)
	}
	tasks := s.cfg.Tasks()
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, t := range tasks {
		if asked[t.Service] {
			dir := filepath.Join(s.cfg.TaskDir, t.ID)
			segments, err := openOwn(dir)
			byName[t.Name], errs = &source{t.Name, t.Service, true, segments}, append(errs, err)
			note(t.Service, dir)
		}
	}
	for id, valid := range asked {
		if !valid {
			continue
		}
		files, err := list(filepath.Join(s.cfg.Dir, id))
		errs = append(errs, err)
		note(id, filepath.Join(s.cfg.Dir, id))
		for _, k := range files {
			if byName[k.task] == nil {
				byName[k.task] = &source{name: k.task, service: id}
			}
			from := byName[k.task]
			from.segments = append(from.segments, segment{path: k.path, first: k.first, size: k.info.Size(), last: k.info.ModTime()})
		}
	}
	all := slices.DeleteFunc(slices.Collect(maps.Values(byName)), func(from *source) bool { return len(from.segments) == 0 })
	for _, from := range all {
		slices.SortStableFunc(from.segments, func(a, b segment) int { return cmp.Compare(a.first, b.first) })
	}
	slices.SortFunc(all, func(a, b *source) int {
		return cmp.Or(cmp.Compare(a.segments[0].first, b.segments[0].first), cmp.Compare(a.name, b.name))
	})
	return all, errors.Join(errs...)
}

// openOwn opens the files in a task's directory. It goes from the newest to the oldest, as their names do in a rotation,
// so it misses none, but may meet one twice.
func openOwn(dir string) (out []segment, err error) {
	add := func(name string) (found bool) {
		f, failed := os.Open(filepath.Join(dir, name))
		if failed != nil {
			if !errors.Is(failed, fs.ErrNotExist) {
				err = failed
			}
			return false
		}
		st, failed := f.Stat()
		first := firstTime(f)
		if failed != nil || st.Size() == 0 || slices.ContainsFunc(out, func(o segment) bool { return o.first == first }) {
			_ = f.Close() // it was only read
			return true
		}
		out = append(out, segment{open: f, first: first, size: st.Size(), last: st.ModTime()})
		return true
	}
	add(runtime.OutputFile)
	for i, missing := 1, 0; i < spec.MaxLogFiles && missing < 2; i++ {
		missing++
		if add(runtime.OutputFile + "." + strconv.Itoa(i)) {
			missing = 0
		}
	}
	all, _ := os.ReadDir(dir) // a task may have no directory
	for _, e := range all {
		if strings.HasPrefix(e.Name(), runtime.OutputSpare) {
			add(e.Name())
		}
	}
	return out, err
}

// lastTime returns the time of the last whole line of a task that the node still has, or 0.
func (from *source) lastTime() int64 {
	for _, seg := range slices.Backward(from.segments) {
		if !from.live {
			break
		}
		f := seg.open
		if f == nil {
			return seg.last.UnixNano()
		}
		if at := lastTime(f, seg.size); at != 0 {
			return at
		}
	}
	return 0
}

func (from *source) close() {
	for _, seg := range from.segments {
		if seg.open != nil {
			_ = seg.open.Close() // it was only read
		}
	}
}

// cursors is a heap by the times of the present lines.
type cursors []*cursor

func (h cursors) Len() int           { return len(h) }
func (h cursors) Less(i, j int) bool { return h[i].line.at < h[j].line.at }
func (h cursors) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

func (h *cursors) Push(c any) {
	if c, ok := c.(*cursor); ok {
		*h = append(*h, c)
	}
}

func (h *cursors) Pop() any {
	c := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return c
}

// advance takes the first cursor to its next line.
func (h *cursors) advance() error {
	c := (*h)[0]
	more, err := c.next()
	if more {
		heap.Fix(h, 0)
	} else {
		c.close()
		heap.Pop(h)
	}
	return err
}
