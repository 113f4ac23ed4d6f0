package onleader

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/notify/incidents"
	"github.com/shoalnet/shoal/internal/model/notice"
)

const (
	// A failed delivery is repeated after firstRetry, and then after twice the time, up to lastRetry.
	firstRetry, lastRetry = 2 * time.Second, 30 * time.Second
	// maxOutbox is how many messages wait for receivers that fail. Older ones are dropped.
	maxOutbox = 100
	// pace is the time between two looks at the ledger, and so between two messages to a receiver.
	pace = time.Second
)

// desk keeps a ledger: it notes incidents, and delivers their messages.
type desk struct {
	receivers func() []notice.Receiver
	load      func() notice.Ledger
	save      func(context.Context, notice.Ledger) error
	inOffice  func() error // fails if another manager may have taken the ledger over
	stamp     func(notice.Message) notice.Message
	send      func(context.Context, notice.Receiver, notice.Message) error
	beats     bool // the desk also sends the heartbeats
	log       *slog.Logger

	mu      sync.Mutex // orders the changes of the ledger
	tracker incidents.Tracker
}

// update stores a changed ledger.
func (d *desk) update(ctx context.Context, change func(notice.Ledger) notice.Ledger) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.load()
	if next := change(old.Clone()).For(d.receivers()); !next.Equal(old) {
		return d.save(ctx, next)
	}
	return nil
}

// note takes a survey. If the ledger can't be stored, the next survey has the same effect.
func (d *desk) note(ctx context.Context, s incidents.Survey) error {
	return d.update(ctx, func(l notice.Ledger) notice.Ledger {
		var messages []notice.Message
		l.Incidents, messages = d.tracker.Step(time.Now(), l.Incidents, s)
		for _, m := range messages {
			m.To = notice.Readers(d.receivers())
			l.Outbox = append(l.Outbox, d.stamp(m))
		}
		l.Outbox = l.Outbox[max(len(l.Outbox)-maxOutbox, 0):]
		return l
	})
}

// deliver serves each receiver by itself until ctx ends, so that a slow one delays no other.
func (d *desk) deliver(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	serving := map[notice.Receiver]context.CancelFunc{}
	for sleep.Beat(ctx, pace) {
		current := map[notice.Receiver]bool{}
		for _, r := range d.receivers() {
			current[r] = r.Heartbeat == 0 || d.beats
			if current[r] && serving[r] == nil {
				own, stop := context.WithCancel(ctx)
				serving[r] = stop
				wg.Go(func() { d.serve(own, r) })
			}
		}
		for r, stop := range serving {
			if !current[r] {
				stop()
				delete(serving, r)
			}
		}
	}
}

// serve sends a receiver its messages in their order, or its heartbeats, until ctx ends.
func (d *desk) serve(ctx context.Context, r notice.Receiver) {
	taken, retry := "", firstRetry // taken is the ID of the last message that has arrived
	for wait := time.Duration(0); sleep.For(ctx, wait); {
		wait = pace
		m, due := d.next(r)
		if !due || d.inOffice() != nil {
			continue
		}
		began := time.Now()
		var err error
		if r.Heartbeat != 0 || m.ID != taken { // else only its arrival hasn't been stored
			err = d.send(ctx, r, m)
		}
		if ctx.Err() != nil {
			return
		}
		d.record(ctx, r, m, err)
		if err != nil {
			wait, retry = retry, min(2*retry, lastRetry)
			continue
		}
		taken, retry, wait = m.ID, firstRetry, max(pace, r.Heartbeat-time.Since(began))
	}
}

// next returns the message that a receiver gets next. A heartbeat is an empty one.
func (d *desk) next(r notice.Receiver) (m notice.Message, due bool) {
	if waiting := d.load().Waiting(r.Name); len(waiting) > 0 {
		return waiting[0], true
	}
	return m, r.Heartbeat != 0
}

// record stores the result of an attempt. It keeps the first error of a series, because others may differ only in a port.
func (d *desk) record(ctx context.Context, r notice.Receiver, m notice.Message, failure error) {
	err := d.update(ctx, func(l notice.Ledger) notice.Ledger {
		switch {
		case failure == nil:
			return l.WithFault(r.Name, "").Without(func(o notice.Message, to string) bool { return o.ID == m.ID && to == r.Name })
		case l.Fault(r.Name) == "":
			d.log.Warn("can't reach a receiver of notifications; retrying", "receiver", r.Name, "error", failure)
			return l.WithFault(r.Name, failure.Error())
		}
		return l
	})
	if err != nil {
		d.log.Debug("can't store the result of a notification", "receiver", r.Name, "error", err)
	}
}
