package requests

import (
	"testing"
	"time"
)

func TestHistory(t *testing.T) {
	at := func(minute int64) time.Time { return time.Unix(6000+60*minute, 0) }
	var h History
	h.Record("web", "a", Counts{Accepted: 10}, at(0))
	h.Record("web", "b", Counts{Accepted: 5, Reset: 1}, at(0))
	h.Record("web", "a", Counts{Accepted: 10}, at(1))
	h.Record("web", "a", Counts{Accepted: 17}, at(2))
	h.Record("web", "a", Counts{Accepted: 3}, at(3)) // a new namespace
	h.Record("idle", "c", Counts{}, at(3))
	if got, want := h.Of("web", at(3)), ([Minutes]Counts{{Accepted: 3}, {Accepted: 7}, {}, {Accepted: 15, Reset: 1}}); got != want {
		t.Errorf("got %v, want %v", got[:5], want[:5])
	}
	if len(h.Services) != 1 || len(h.Services["web"]) != 3 || len(h.Readings) != 2 {
		t.Errorf("idle services or minutes take memory: %v", h)
	}
	h.Expire(at(62))
	if got := h.Of("web", at(62)); got != ([Minutes]Counts{59: {Accepted: 3}}) {
		t.Errorf("after 59 minutes: %v", got)
	}
	if h.Expire(at(63)); len(h.Services)+len(h.Readings) > 0 {
		t.Errorf("after an hour: %v", h)
	}
}
