package onleader

import (
	"context"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/notify/send"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/internal/model/notice"
	"github.com/shoalnet/shoal/internal/state"
)

// surveyEvery is the time between two looks for problems.
const surveyEvery = 2 * time.Second

// newDesk returns a desk without a place for its ledger.
func (n *Notifier) newDesk() *desk {
	return &desk{
		receivers: func() []notice.Receiver { return n.notices().Receivers }, stamp: n.stamp, log: n.h.Log,
		send: func(ctx context.Context, r notice.Receiver, m notice.Message) error {
			to, err := send.Parse(r)
			if err != nil {
				return err
			}
			return to.Send(ctx, m)
		},
	}
}

func (n *Notifier) hasReaders() bool { return len(notice.Readers(n.notices().Receivers)) > 0 }

// Lead reports the cluster's problems and sends the heartbeats, until the leadership ends.
func (n *Notifier) Lead(ctx context.Context) {
	defer func() { n.led.Store(new(time.Now())) }()
	grace := n.grace()
	if !n.awaitReceivers(ctx) {
		return
	}
	d := n.newDesk()
	d.beats, d.inOffice = true, n.h.Verify
	d.load = func() notice.Ledger { return n.notices().Ledger }
	d.save = func(ctx context.Context, l notice.Ledger) error {
		return n.change(ctx, state.ChangeNotices{Ledger: &l})
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { d.deliver(ctx) })

	s := &surveyor{c: n.cfg.Agent, doctor: &problems.Examiner{Client: n.cfg.Agent, Every: examineEvery}, log: n.h.Log}
	wg.Go(func() { s.doctor.Run(ctx) })
	for wait := grace; sleep.For(ctx, wait); wait = surveyEvery {
		if !n.hasReaders() {
			s.doctor.Admit(nil)
			continue
		}
		found, err := s.survey(ctx)
		if err == nil {
			err = d.note(ctx, found)
		}
		if err != nil && ctx.Err() == nil {
			n.h.Log.Warn("can't look for problems to report; retrying", "error", err)
		}
	}
}

// awaitReceivers returns true once the cluster has a receiver. Until then the feature costs next to nothing.
func (n *Notifier) awaitReceivers(ctx context.Context) bool {
	for n.cfg.Agent != nil && n.beat(ctx) {
		if len(n.notices().Receivers) > 0 {
			return true
		}
	}
	return false
}

// beat waits for the next turn of a loop, and notes whether another manager leads. It returns false when ctx has ended.
func (n *Notifier) beat(ctx context.Context) bool {
	if id, _ := n.cfg.Leader(); id != "" && id != n.cfg.Self {
		n.led.Store(new(time.Now()))
	}
	return sleep.Beat(ctx, pace)
}

// grace returns how long a new leader waits before it looks for problems. After an outage the machines boot one by one,
// and the late ones are no new incident.
func (n *Notifier) grace() time.Duration {
	last := n.led.Load()
	outage := last == nil || time.Since(*last) > 2*electionTime
	if outage && n.hasReaders() {
		return bootTime
	}
	return 0
}
