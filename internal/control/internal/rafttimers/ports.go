package rafttimers

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Answer is what a manager's port says. Its kernel gives it, so a slow agent changes nothing.
type Answer int

// Answers of a port.
const (
	Open    Answer = iota // an agent is there, or this process was too late to tell
	Refused               // no agent is there
	Silent                // the machine is gone or cut off, or a packet was lost
)

const (
	knockTime = 250 * time.Millisecond // twice that in the mesh
	// knockMisses is how many knocks in a row must stay without an answer, and knockRest the time after one that had one.
	knockMisses, knockRest = 2, time.Second
)

// Knocker returns a Config.Knock for TCP. moved returns a manager's new address, or "". It may be nil.
func Knocker(moved func(id string) string) func(context.Context, raft.Server) Answer {
	return func(ctx context.Context, s raft.Server) Answer {
		if moved == nil {
			return knock(ctx, string(s.Address))
		}
		return knock(ctx, cmp.Or(moved(string(s.ID)), string(s.Address)))
	}
}

func knock(ctx context.Context, addr string) Answer {
	limit := knockTime
	if at, err := netip.ParseAddrPort(addr); err == nil && spec.InMesh(at.Addr()) {
		limit *= 2
	}
	began := time.Now()
	c, err := peer.Dialer(ctx, limit).DialContext(ctx, "tcp", addr)
	switch {
	case err == nil:
		_ = c.Close()
		return Open
	case errors.Is(err, syscall.ECONNREFUSED):
		return Refused
	case time.Since(began) > limit+knockTime/2:
		return Open
	}
	return Silent
}

// port is what the knocks at a silent manager have shown.
type port struct {
	misses int
	next   time.Time
}

// gone knocks at some managers' ports, and returns how many of them are gone. It forgets all other managers.
func (w *watch) gone(ctx context.Context, silent []raft.Server) (count int) {
	maps.DeleteFunc(w.ports, func(id raft.ServerID, _ *port) bool {
		return !slices.ContainsFunc(silent, func(s raft.Server) bool { return s.ID == id })
	})
	var wg sync.WaitGroup
	for _, s := range silent {
		if w.ports[s.ID] == nil {
			w.ports[s.ID] = &port{}
		}
		p := w.ports[s.ID]
		if time.Now().Before(p.next) {
			continue
		}
		wg.Go(func() {
			switch w.cfg.Knock(ctx, s) {
			case Open:
				p.misses = 0
			case Refused:
				p.misses = knockMisses
			case Silent:
				p.misses++
			}
			if p.misses == 0 || p.misses >= knockMisses {
				p.next = time.Now().Add(knockRest)
			}
		})
	}
	wg.Wait()
	for _, p := range w.ports {
		if p.misses >= knockMisses {
			count++
		}
	}
	return count
}

// DeliverTo returns a Config.Deliver for the channel that Raft consumes.
func DeliverTo(consumer chan<- raft.RPC) func(context.Context, *raft.AppendEntriesRequest) {
	return func(ctx context.Context, req *raft.AppendEntriesRequest) {
		answer := make(chan raft.RPCResponse, 1)
		select {
		case consumer <- raft.RPC{Command: req, RespChan: answer}:
		case <-ctx.Done():
		}
	}
}
