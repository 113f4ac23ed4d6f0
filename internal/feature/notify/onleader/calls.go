// Package onleader answers the calls about receivers, looks for problems, and delivers the messages.
package onleader

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/notify/incidents"
	"github.com/shoalnet/shoal/internal/feature/notify/send"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/model/notice"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Config is what a Notifier needs of its manager.
type Config struct {
	Self   string         // the node's ID
	Agent  *client.Client // nil: no problems are looked for
	Dir    string         // for the ledger of a lost majority
	Leader func() (id, addr string)
}

// Notifier is the managers' part of 'shoal notify'.
type Notifier struct {
	h   *leader.Host
	cfg Config
	led atomic.Pointer[time.Time] // when this manager last knew of a leader before the present one; nil: never
}

// New returns a Notifier, and starts nothing.
func New(h *leader.Host, cfg Config) *Notifier { return &Notifier{h: h, cfg: cfg} }

func (n *Notifier) notices() (out state.Notices) {
	n.h.Read(func(st *state.State) { out = st.Notices() })
	return out
}

func (n *Notifier) change(ctx context.Context, c state.ChangeNotices) error {
	_, err := n.h.Propose(ctx, state.Command{ChangeNotices: &c})
	return err
}

// stamp gives a message its ID and time, and says where it comes from.
func (n *Notifier) stamp(m notice.Message) notice.Message {
	now := time.Now()
	m.ID, m.At = spec.NewID(), now.UnixMilli()
	n.h.Read(func(st *state.State) {
		self, _ := st.NodeByID(n.cfg.Self)
		cluster, _ := st.Cluster()
		m.Text += fmt.Sprintf("\n\nFrom %s in cluster %s, at %s.", self.Name, cluster.ID, now.UTC().Format("2006-01-02 15:04:05 UTC"))
	})
	return m
}

// test sends a test message, or one heartbeat.
func (n *Notifier) test(ctx context.Context, r notice.Receiver) error {
	to, err := send.Parse(r)
	if err != nil {
		return leader.Invalid(err)
	}
	if err := to.Send(ctx, n.stamp(incidents.TestMessage(n.notices().Ledger.Incidents))); err != nil {
		return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf(
			"receiver %s didn't take the test: %w; check its address, and that the managers can reach it", r.Name, err))
	}
	return nil
}

// CreateReceiver stores a receiver that has taken a test.
func (n *Notifier) CreateReceiver(ctx context.Context, req *shoalv1.CreateReceiverRequest) (*shoalv1.CreateReceiverResponse, error) {
	const longest = int64(time.Duration(1<<63-1) / time.Millisecond)
	r := notice.Receiver{
		Name: req.GetName(), Address: req.GetAddress(), Created: time.Now().UnixMilli(),
		Heartbeat: time.Duration(min(max(req.GetHeartbeatMs(), -1), longest)) * time.Millisecond,
	}
	var exists bool
	err := n.h.Answer(func(st *state.State) (err error) {
		exists, err = st.Notices().Admit(r)
		return err
	})
	if err != nil || exists {
		return &shoalv1.CreateReceiverResponse{}, err
	}
	if err := n.test(ctx, r); err != nil {
		return nil, err
	}
	return &shoalv1.CreateReceiverResponse{}, n.change(ctx, state.ChangeNotices{Create: &r})
}

// ListReceivers returns the receivers without their addresses.
func (n *Notifier) ListReceivers(context.Context, *shoalv1.ListReceiversRequest) (*shoalv1.ListReceiversResponse, error) {
	out := &shoalv1.ListReceiversResponse{}
	return out, n.h.Answer(func(st *state.State) error {
		all := st.Notices()
		for _, r := range all.Receivers {
			to, _ := send.Parse(r) // it was checked at its creation
			out.Receivers = append(out.Receivers, &shoalv1.Receiver{
				Name: r.Name, Kind: to.Kind, HeartbeatMs: r.Heartbeat.Milliseconds(), CreatedMs: r.Created,
				Waiting: int32(len(all.Ledger.Waiting(r.Name))), Error: all.Ledger.Fault(r.Name),
			})
		}
		return nil
	})
}

// TestReceiver sends a test, and fails unless the receiver takes it.
func (n *Notifier) TestReceiver(ctx context.Context, req *shoalv1.TestReceiverRequest) (*shoalv1.TestReceiverResponse, error) {
	var r notice.Receiver
	err := n.h.Answer(func(st *state.State) (err error) {
		r, err = st.Notices().Receiver(req.GetName())
		return err
	})
	if err != nil {
		return nil, err
	}
	return &shoalv1.TestReceiverResponse{}, n.test(ctx, r)
}

// RemoveReceiver removes a receiver, and the messages that wait for it.
func (n *Notifier) RemoveReceiver(ctx context.Context, req *shoalv1.RemoveReceiverRequest) (*shoalv1.RemoveReceiverResponse, error) {
	if err := spec.ValidateName("receiver", req.GetName()); err != nil {
		return nil, leader.Invalid(err)
	}
	return &shoalv1.RemoveReceiverResponse{}, n.change(ctx, state.ChangeNotices{Remove: req.GetName()})
}
