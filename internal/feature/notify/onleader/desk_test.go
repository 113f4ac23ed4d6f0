package onleader

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/notify/incidents"
	"github.com/shoalnet/shoal/internal/model/notice"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// office is what a desk works with.
type office struct {
	mu      sync.Mutex
	ledger  notice.Ledger
	unsaved error
	down    bool // the receiver "flaky"
	got     map[string]string
}

func (o *office) do(fn func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	fn()
}

func (o *office) desk() *desk {
	receivers := []notice.Receiver{{Name: "beat", Heartbeat: time.Minute}, {Name: "flaky"}, {Name: "good"}, {Name: "hangs"}}
	return &desk{
		receivers: func() []notice.Receiver { return receivers }, inOffice: func() error { return nil },
		beats: true, log: slog.New(slog.DiscardHandler),
		stamp: func(m notice.Message) notice.Message { m.ID = m.Title; return m },
		load:  func() (l notice.Ledger) { o.do(func() { l = o.ledger }); return l },
		save: func(_ context.Context, l notice.Ledger) (err error) {
			o.do(func() {
				if err = o.unsaved; err == nil {
					o.ledger = l
				}
			})
			return err
		},
		send: func(ctx context.Context, r notice.Receiver, m notice.Message) (err error) {
			if r.Name == "hangs" {
				<-ctx.Done()
				return ctx.Err()
			}
			o.do(func() {
				if r.Name == "flaky" && o.down {
					err = errors.New("refused")
					return
				}
				o.got[r.Name] += m.Title + "."
			})
			return err
		},
	}
}

func TestDeliveries(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := &office{down: true, got: map[string]string{}}
		lead := func() (d *desk, stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			d = o.desk()
			wg.Go(func() { d.deliver(ctx) })
			return d, func() { cancel(); wg.Wait() }
		}
		var found incidents.Survey
		begins := func(d *desk, title string) {
			found.Problems = append(found.Problems, incidents.Problem{Key: title, Title: title})
			if err := d.note(t.Context(), found); err != nil {
				t.Fatal(err)
			}
		}
		want := func(good, flaky, fault string) {
			t.Helper()
			time.Sleep(90 * time.Second)
			o.do(func() {
				if o.got["good"] != good || o.got["flaky"] != flaky || o.ledger.Fault("flaky") != fault {
					t.Errorf("got %v and %v, want %q, %q and %q", o.got, o.ledger.Faults, good, flaky, fault)
				}
			})
		}
		d, stop := lead()
		begins(d, "a")
		o.do(func() { o.unsaved = errors.New("no room") })
		want("a.", "", "")
		o.do(func() { o.unsaved = nil })
		begins(d, "b")
		want("a.b.", "", "refused")
		stop()
		if strings.Count(o.got["beat"], ".") != 3 {
			t.Errorf("heartbeats in three minutes: %q", o.got["beat"])
		}

		o.down = false
		d, stop = lead()
		defer stop()
		begins(d, "c")
		want("a.b.c.", "a.b.c.", "")
	})
}

func TestLikeKey(t *testing.T) {
	same := func(a, b string) bool { return likeKey("", a) == likeKey("", b) }
	if !same("free 1.5GB on node1 (3 left)", "free 900MB on node1 (12 left)") || same("restart web1", "restart web2") {
		t.Error("only numbers that are no part of a name may differ")
	}
}
