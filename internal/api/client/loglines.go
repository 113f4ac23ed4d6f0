package client

import (
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// MaxLine is the most of a line of output that is shown as one, bytes. Of a longer one
// each such part is shown as a line.
const MaxLine = 1 << 20

// lineJoiner makes lines of the pieces that nodes keep of them: a piece of spec.MaxLogLine
// bytes has no line end, so the next one of the same stream continues it. A line has the
// time of its first piece.
type lineJoiner struct {
	sink  LogSink
	parts map[bool]*shoalv1.LogsResponse // by Stderr: lines that are not complete
}

func (j *lineJoiner) add(t *shoalv1.Task, m *shoalv1.LogsResponse) {
	whole := len(m.Line) < spec.MaxLogLine
	if p := j.parts[m.Stderr]; p != nil {
		p.Line = append(p.Line, m.Line...)
		m = p
	} else if !whole {
		m = proto.CloneOf(m)
	}
	if !whole && len(m.Line) < MaxLine {
		if j.parts == nil {
			j.parts = map[bool]*shoalv1.LogsResponse{}
		}
		j.parts[m.Stderr] = m
		return
	}
	delete(j.parts, m.Stderr)
	j.sink.Line(t, m)
}

// flush passes on what no more follows of.
func (j *lineJoiner) flush(t *shoalv1.Task) {
	for _, stderr := range []bool{false, true} {
		if p := j.parts[stderr]; p != nil {
			delete(j.parts, stderr)
			j.sink.Line(t, p)
		}
	}
}
