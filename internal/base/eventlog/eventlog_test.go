package eventlog

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// The log keeps the last events, and numbers them through.
func TestForgets(t *testing.T) {
	var l Log
	for i := range memory + 10 {
		l.Add(time.UnixMilli(int64(i)), &shoalv1.Event{Name: strconv.Itoa(i)})
	}
	got, next, changed := l.from(0)
	if len(got) != memory || got[0].GetName() != "10" || next != memory+10 {
		t.Errorf("%d events from %s, next %d", len(got), got[0].GetName(), next)
	}
	if got, _, _ := l.from(next + 5); len(got) != 0 {
		t.Errorf("%d events of the future", len(got))
	}
	l.Add(time.UnixMilli(1))
	select {
	case <-changed:
		t.Error("woken by nothing")
	default:
	}
	l.Add(time.UnixMilli(1), &shoalv1.Event{Name: "last"})
	<-changed
	if got, _, _ := l.from(next); len(got) != 1 || got[0].GetName() != "last" {
		t.Errorf("events %v", got)
	}
}

func TestStream(t *testing.T) {
	var l Log
	for i := range int64(5) {
		l.Add(time.UnixMilli(i+1), &shoalv1.Event{})
	}
	var past []int64
	err := l.Stream(t.Context(), &shoalv1.EventsRequest{SinceMs: 2, UntilMs: 4}, func(e *shoalv1.Event) error {
		past = append(past, e.GetAtMs())
		return nil
	})
	if err != nil || !slices.Equal(past, []int64{0, 2, 3, 4}) {
		t.Errorf("the past: %v, %v", past, err)
	}

	// An event that comes right after the first, empty message is not missed.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var names []string
	err = l.Stream(ctx, &shoalv1.EventsRequest{}, func(e *shoalv1.Event) error {
		if e == nil {
			l.Add(time.Now(), &shoalv1.Event{Name: "new"})
		} else {
			names = append(names, e.GetName())
			cancel()
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) || !slices.Equal(names, []string{"new"}) {
		t.Errorf("from now on: %v, %v", names, err)
	}
}
