package pairs

import (
	"context"
	"errors"
	"time"

	"github.com/shoalnet/shoal/internal/plane/esp"
)

const (
	// keyAge is how long keys are used. The node with the higher number waits keyPatience longer, and then asks itself.
	keyAge      = esp.KeyLife / 2
	keyPatience = time.Minute
	// A pair that has failed tries again after a pause, which doubles from the first to the longest.
	firstPause   = time.Second
	longestPause = 30 * time.Second
	// settling is the time in which the fast path gives a new device its programs.
	settling = time.Second
)

var (
	errSilent  = errors.New("ESP (IP protocol 50) doesn't pass with packets of full length, or a node's firewall drops VXLAN on shwx")
	errFlushed = errors.New("somebody has removed its xfrm states")
)

// pair is another node, and what this one has with it.
type pair struct {
	other
	asks   bool // this node asks for keys, and doesn't only give them
	keying turn // is held while the two agree on keys

	session *session // nil: none
	proof   proof
	why     error         // the pair has no ESP
	pause   time.Duration // after the last failure
	retry   time.Time
}

// session is one set of keys.
type session struct {
	esp.Session
	made       time.Time
	generation uint64 // see place
}

// turn is a mutex whose wait can end.
type turn chan struct{}

func (t turn) try() bool {
	select {
	case t <- struct{}{}:
		return true
	default:
		return false
	}
}

func (t turn) wait(ctx context.Context) bool {
	select {
	case t <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (t turn) leave() { <-t }

func (x *pair) idle() bool { return x.session == nil && len(x.keying) == 0 }

// begin takes new keys. Those that replace others take the same way, so the proof holds for them.
func (x *pair) begin(s session) {
	if x.session == nil {
		x.proof = proof{since: s.made}
	}
	x.session, x.proof.theirs, x.proof.theirsFull = &s, 0, 0
}

// fail ends the session. The first failure after a good time costs no pause.
func (x *pair) fail(why error, now time.Time) {
	if x.session != nil && x.proof.passed.Sub(x.proof.since) > longestPause {
		x.pause = 0
	}
	x.session, x.why, x.retry = nil, why, now.Add(x.pause)
	x.pause = min(max(2*x.pause, firstPause), longestPause)
}

// review ends a session that doesn't work, or is no longer wanted. p.mu is held.
func (p *Part) review(x *pair, now time.Time) {
	s := x.session
	switch {
	case s == nil:
	case p.place.unable != nil, s.Out[0] != p.place.state(x.Peer, s.Out[0].SPI), now.Sub(s.made) > keyAge+2*keyPatience:
		x.session = nil
	case p.have.At.After(s.made) && !p.have.Keyed(s.Session):
		p.cfg.Log.Warn("the kernel has lost the keys for ESP; making new ones", "peer", x.Name)
		x.pause = min(x.pause, firstPause/4) // the other node's packets are lost meanwhile
		x.fail(errFlushed, now)
	case x.proof.failed(now):
		if !x.proof.passed.IsZero() {
			p.cfg.Log.Info("probes of ESP aren't answered; using WireGuard", "peer", x.Name)
		}
		x.fail(errSilent, now)
	}
}

// needsKeys reports whether this node should ask the other for new keys now. p.mu is held.
func (p *Part) needsKeys(x *pair, now time.Time) bool {
	if !p.settled(now) || now.Before(x.retry) {
		return false
	}
	s := x.session
	if s == nil {
		return x.asks
	}
	age := keyAge
	if p.place.Self > x.Number {
		age += keyPatience
	}
	worn := max(p.have.States[s.Out[0]], p.have.States[s.Out[1]]) > esp.MaxPackets/2
	old := x.asks && now.Sub(s.made) > age
	return worn || old || s.generation != p.place.generation
}

// settled reports whether the node can use ESP, and its device is ready. p.mu is held.
func (p *Part) settled(now time.Time) bool {
	return p.place.unable == nil && p.have.Device == p.place.Device && now.Sub(p.device) >= settling
}
