package gossip

import (
	"context"
	"net"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	// spreadNodes is how many nodes get a packet in each round, as with memberlist's own gossip.
	spreadNodes = 3
	// spreadRounds is how many rounds follow a piece of news. memberlist may queue it after the first.
	spreadRounds = 2
)

// spreader takes the place of memberlist's gossip, whose timer would wake an idle agent ten times a second. It has
// memberlist ping some nodes while there is news, because each of memberlist's packets carries the queued broadcasts.
type spreader struct {
	g    *Gossip
	news chan struct{} // size 1
}

// stir notes that a queue may have broadcasts.
func (s *spreader) stir() { poke(s.news) }

// sent takes each packet for another node. One that carried broadcasts may have left others in the queues.
func (s *spreader) sent(packet []byte) {
	if len(packet) > crcSize && packet[0] == mlCRC {
		packet = packet[crcSize:]
	}
	if len(packet) > 0 && packet[0] == mlCompound {
		s.stir()
	}
}

func (s *spreader) run(ctx context.Context) {
	for left := 0; ; left-- {
		if left == 0 {
			select {
			case <-ctx.Done():
				return
			case <-s.news:
				left = spreadRounds
			}
		}
		if !sleep.For(ctx, s.g.tune.GossipInterval) {
			return
		}
		select {
		case <-s.news:
			left = spreadRounds
		default:
		}
		for _, p := range s.choose() {
			s.g.spawn(func(context.Context) { _, _ = s.g.ml.Load().Ping(p.id, net.UDPAddrFromAddrPort(p.addr)) })
		}
	}
}

// choose returns some living nodes at random. Silent ones come last: each packet uses up a broadcast's repetitions.
func (s *spreader) choose() (out []peerAddr) {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	var silent []peerAddr
	for _, p := range s.g.living() {
		if s.g.members[p.id].life.Silent() {
			silent = append(silent, p)
		} else if out = append(out, p); len(out) == spreadNodes {
			return out
		}
	}
	return append(out, silent[:min(len(silent), spreadNodes-len(out))]...)
}

// settledAfter is how long a node compares digests often after a change.
const settledAfter = 10 * time.Second

// digestPause returns the time until the next exchange of digests, given the time of the last change. A lost delta
// follows a change, so a cluster without changes and traffic needs only a slow sweep. Under mu.
func (d *detector) digestPause(changed time.Time) time.Duration {
	usual := d.g.tune.DigestInterval
	switch {
	case !d.g.synced:
		return usual / 8
	case d.watched == nil || time.Since(changed) < settledAfter:
		return usual
	case spec.InMesh(d.g.addr.Addr()):
		return 15 * usual
	}
	return 5 * usual
}
