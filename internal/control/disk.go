package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/control/internal/diskguard"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
)

// This file connects a manager with its diskguard.Guard.

// newGuard returns the guard of a manager's Raft, which need not exist yet.
func newGuard(cfg ManagerConfig, t *transport, r func() *raft.Raft) *diskguard.Guard {
	return diskguard.New(diskguard.Config{
		Self: raft.Server{ID: raft.ServerID(cfg.Node.ID), Address: t.dialer.addr}, Name: cfg.Node.Name, Disk: cfg.Disk,
		Raft: r, Send: guardSender{t}, Log: cfg.Log,
		Match: func(id raft.ServerID, term uint64) uint64 { return t.followers.of(string(id), term).match },
	})
}

// guardSender is the transport for the guard's own calls. Its poll is no candidacy.
type guardSender struct{ *transport }

// RequestPreVote implements diskguard.Sender.
func (s guardSender) RequestPreVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return s.answered(resp, s.NetworkTransport.RequestPreVote(id, named(id, to), args, resp))
}

// enqueueStep is how long a change waits for Raft's loop before the guard is asked again.
const enqueueStep = 500 * time.Millisecond

// submit hands Raft a change by calling enqueue, and waits for the outcome. Its errors are for the API.
func submit(ctx context.Context, guard *diskguard.Guard, enqueue func(timeout time.Duration) raft.Future) error {
	for began := time.Now(); ; {
		var stuck *diskguard.StuckError
		if err := guard.Refusal(); errors.As(err, &stuck) {
			return unavailable(err, peer.NoLeaderHeader)
		} else if err != nil {
			return leader.NotLeader()
		}
		waits, cancel := context.WithTimeout(ctx, commitTimeout)
		err := guard.Await(waits, enqueue(enqueueStep))
		cancel()
		switch waited := time.Since(began); {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return leader.NotLeader()
		case errors.As(err, &stuck): // no other leader is worth asking
			return unavailable(fmt.Errorf("%w; the change may or may not be made when the disk returns", err), peer.UnknownHeader)
		case !errors.Is(err, raft.ErrEnqueueTimeout):
			return leader.LeftOpen(err)
		case ctx.Err() != nil, waited > commitTimeout, waited > proposeTimeout && !guard.Busy():
			return connect.NewError(connect.CodeUnavailable, fmt.Errorf("the managers are overloaded, and nothing was changed: try again in a moment: %w", err))
		}
	}
}

// unavailable returns an error for the API, with a header that says what became of the change.
func unavailable(why error, header string) error {
	err := connect.NewError(connect.CodeUnavailable, why)
	err.Meta().Set(header, "1")
	return err
}
