package client

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// pieces are what a node keeps of a program's lines.
func pieces(at int64, stderr bool, line string) (out []*shoalv1.LogsResponse) {
	for len(line) >= spec.MaxLogLine {
		out = append(out, &shoalv1.LogsResponse{AtNs: at, Stderr: stderr, Line: []byte(line[:spec.MaxLogLine])})
		line, at = line[spec.MaxLogLine:], at+1
	}
	return append(out, &shoalv1.LogsResponse{AtNs: at, Stderr: stderr, Line: []byte(line)})
}

// TestLongLines: a line comes back as one, with the time of its beginning, whatever the
// other stream writes between its pieces.
func TestLongLines(t *testing.T) {
	long, full := strings.Repeat("0123456789", 4096), strings.Repeat("x", spec.MaxLogLine)
	type line struct {
		at     int64
		stderr bool
		size   int
	}
	var got []line
	var text bytes.Buffer
	j := lineJoiner{sink: LogSink{Line: func(_ *shoalv1.Task, m *shoalv1.LogsResponse) {
		got = append(got, line{m.AtNs, m.Stderr, len(m.Line)})
		text.Write(m.Line)
	}}}
	feed := func(ms ...*shoalv1.LogsResponse) {
		for _, m := range ms {
			j.add(nil, m)
		}
	}
	of40k := pieces(10, false, long)
	feed(pieces(1, false, "short")...)
	feed(of40k[0])
	feed(pieces(11, true, "an error")...)
	feed(of40k[1:]...)
	feed(pieces(20, false, full)...)
	feed(pieces(30, false, "")...)
	feed(pieces(40, false, strings.Repeat("y", MaxLine+5))...)
	feed(pieces(50, false, full)[0]) // the program ended without a line end
	j.flush(nil)
	j.flush(nil)
	want := []line{{1, false, 5}, {11, true, 8}, {10, false, len(long)}, {20, false, len(full)}, {30, false, 0}, {40, false, MaxLine}, {40 + MaxLine/spec.MaxLogLine, false, 5}, {50, false, len(full)}}
	if !slices.Equal(got, want) {
		t.Errorf("lines %v, want %v", got, want)
	}
	if !strings.Contains(text.String(), "an error"+long+full) {
		t.Error("a line is not what was written")
	}
}
