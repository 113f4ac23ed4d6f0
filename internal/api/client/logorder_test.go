package client

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestLinesOfTasksAreSorted(t *testing.T) {
	h := &heard{}
	sink, release := inOrder(h.sink(), time.Hour)
	m := &shoalv1.LogsResponse{} // a sender may reuse its message
	send := func(task string, at int64, line string) {
		m.AtNs, m.Line = at, append(m.Line[:0], line...)
		sink.Line(&shoalv1.Task{Id: task}, m)
	}
	send("new", 3, "c")
	send("new", 2, "d") // the node's clock was set back
	send("old", 1, "a")
	send("old", 2, "b")
	release()
	send("new", 4, "e")
	if want := []string{"old:a", "old:b", "new:c", "new:d", "new:e"}; !slices.Equal(h.lines, want) {
		t.Errorf("%q, want %q", h.lines, want)
	}
}

func TestSortingHoldsLittleAndBriefly(t *testing.T) {
	h, task := &heard{}, &shoalv1.Task{Id: "t"}
	sink, release := inOrder(h.sink(), time.Hour)
	defer release()
	sink.Line(task, &shoalv1.LogsResponse{Line: make([]byte, logHeld)})
	if len(h.of("t")) != 1 {
		t.Error("more than the limit is held")
	}
	sink, release = inOrder(h.sink(), time.Millisecond)
	defer release()
	sink.Line(task, &shoalv1.LogsResponse{})
	until(t, "the held line", func() bool { return len(h.of("t")) == 2 })
}

func TestSortedLinesKeepTheirFields(t *testing.T) {
	var got *shoalv1.LogsResponse
	sink, release := inOrder(LogSink{Line: func(_ *shoalv1.Task, m *shoalv1.LogsResponse) { got = m }}, time.Hour)
	want := &shoalv1.LogsResponse{Stderr: true, AtMs: 7, AtNs: 7e6, Line: []byte("a")}
	sink.Line(&shoalv1.Task{}, want)
	release()
	if !proto.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
