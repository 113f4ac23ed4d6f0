package logstore

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/internal/model/logsearch"
	"github.com/shoalnet/shoal/spec"
)

const (
	// readBytes is how much of a file is read at once. It holds several of the longest lines of a file.
	readBytes = 128 << 10
	// maxLine is the most that the pieces of a long line are joined to.
	maxLine = 1 << 20
	// stampSlack is by how much a file's time can be before that of its last line.
	stampSlack = time.Second
)

// query chooses lines.
type query struct {
	beat         func() error // is called before each read of a file, and can end the search
	pattern      *logsearch.Pattern
	since, until int64
}

type line struct {
	at     int64
	stderr bool
	text   []byte
}

// parse reads a line of a file, without its end.
func parse(b []byte) (l line, ok bool) {
	digits, rest, found := bytes.Cut(b, []byte(" "))
	if !found || len(rest) < 2 || rest[1] != ' ' {
		return l, false
	}
	at, err := strconv.ParseInt(string(digits), 10, 64)
	return line{at, rest[0] == 'e', rest[2:]}, err == nil
}

// lastTime returns the time of the last whole line before an offset of a file, or 0.
func lastTime(f *os.File, end int64) int64 {
	b := make([]byte, min(end, 2*spec.MaxLogLine+128))
	n, _ := f.ReadAt(b, end-int64(len(b))) // a short read gives no line
	b = b[:max(bytes.LastIndexByte(b[:n], '\n'), 0)]
	l, _ := parse(b[bytes.LastIndexByte(b, '\n')+1:])
	return l.at
}

// cursor reads the chosen lines of one task.
type cursor struct {
	query
	number uint32
	line   line // valid until the next call of next

	segments []segment // that are left
	file     *os.File
	owned    bool // the cursor has opened file
	in       io.Reader
	buf      []byte
	block    []byte // whole lines that are left in buf
	rest     []byte // the beginning of a line behind them
	finder   *logsearch.Finder
	searched bool    // block has no long line, so the finder can skip lines
	pieces   [2]line // of unfinished long lines, by stream
}

// open returns a cursor at the first line, or nil if there is none. With a tail, it reads the lines twice.
func (q query) open(from *source, number uint32, tail int) (*cursor, error) {
	begin := func() *cursor {
		return &cursor{query: q, number: number, segments: from.segments, finder: q.pattern.Finder()}
	}
	skip := 0
	if tail > 0 {
		counter := begin()
		defer counter.close()
		for skip = -tail; ; skip++ {
			if more, err := counter.next(); err != nil {
				return nil, err
			} else if !more {
				break
			}
		}
	}
	c := begin()
	for range max(skip, 0) + 1 {
		if more, err := c.next(); !more {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

func (c *cursor) close() {
	if c.owned {
		_ = c.file.Close() // it was only read
	}
	c.in, c.owned = nil, false
}

// next goes to the next chosen line, and reports whether there is one. It passes over damaged lines.
func (c *cursor) next() (bool, error) {
	for {
		if c.searched {
			c.block = c.block[c.finder.Skip(len(c.block)):]
		}
		if len(c.block) == 0 {
			more, err := c.fill()
			if !more {
				return err == nil && c.flush(), err
			}
			continue
		}
		var text []byte
		text, c.block, _ = bytes.Cut(c.block, []byte("\n"))
		l, ok := parse(text)
		if ok && !c.searched {
			l, ok = c.join(l)
		}
		if ok && c.chooses(l) {
			c.line = l
			return true, nil
		}
	}
}

func (c *cursor) chooses(l line) bool {
	return l.at >= c.since && l.at <= c.until && c.pattern.Match(l.text)
}

// join returns a line once it has its last piece. All other pieces have the greatest length.
func (c *cursor) join(l line) (_ line, whole bool) {
	p := &c.pieces[0]
	if l.stderr {
		p = &c.pieces[1]
	}
	whole = len(l.text) < spec.MaxLogLine
	if whole && p.text == nil {
		return l, true
	}
	if p.text == nil {
		p.at, p.stderr = l.at, l.stderr
	}
	p.text = append(p.text, l.text...)
	if !whole && len(p.text) < maxLine {
		return l, false
	}
	l, *p = *p, line{}
	return l, true
}

// flush goes to a long line that has no end.
func (c *cursor) flush() bool {
	for i, l := range c.pieces {
		c.pieces[i] = line{}
		if l.text != nil && c.chooses(l) {
			c.line = l
			return true
		}
	}
	return false
}

// fill reads the next block, and reports whether there is one.
func (c *cursor) fill() (bool, error) {
	if err := c.beat(); err != nil {
		return false, err
	}
	if c.in == nil {
		if more, err := c.openNext(); !more {
			return false, err
		}
	}
	kept := copy(c.buf, c.rest)
	n, err := io.ReadFull(c.in, c.buf[kept:])
	end := bytes.LastIndexByte(c.buf[:kept+n], '\n') + 1
	c.block, c.rest = c.buf[:end], c.buf[end:kept+n]
	if err != nil || end == 0 { // the file's last line is unfinished, or this one is damaged
		c.rest = nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		c.close()
		err = nil
	}
	c.searched = c.pieces[0].text == nil && c.pieces[1].text == nil && !hasLongLine(c.block)
	if c.searched {
		c.finder.Reset(c.block)
	}
	return err == nil, err
}

// hasLongLine reports whether a block may have a piece of a long line. Such a piece covers a whole window of half its size.
func hasLongLine(block []byte) bool {
	const window = spec.MaxLogLine / 2
	for ; len(block) >= window; block = block[window:] {
		if bytes.IndexByte(block[:window], '\n') < 0 {
			return true
		}
	}
	return false
}

// openNext opens the next file that can have lines of the time, and reports whether there is one.
func (c *cursor) openNext() (bool, error) {
	for len(c.segments) > 0 {
		seg := c.segments[0]
		c.segments = c.segments[1:]
		if seg.first > c.until || seg.last.Add(stampSlack).UnixNano() < c.since {
			continue
		}
		c.file = seg.open
		if c.file == nil {
			f, err := os.Open(seg.path)
			if errors.Is(err, fs.ErrNotExist) {
				return false, errors.New("old output was dropped while it was read: ask again")
			} else if err != nil {
				return false, err
			}
			c.file, c.owned = f, true
		}
		if size := min(seg.size+1, readBytes); int64(len(c.buf)) < size {
			c.buf = make([]byte, size)
		}
		c.in = io.NewSectionReader(c.file, 0, seg.size)
		return true, nil
	}
	return false, nil
}
