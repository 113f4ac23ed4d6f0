package vxlan

import (
	"bytes"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/shoalnet/shoal/overlay"
)

// Two nodes often learn of each other at the same time. If their handshakes cross, both fail, and WireGuard tries again
// only after 5 s. It starts earlier only for a new peer, so the node with the lower key removes and adds the other.

const (
	// handshakePause is how long a handshake may take before it is repeated. It doubles with each repeat.
	handshakePause = overlay.HandshakeCheck * 4 / 5
	// handshakeRepeats end before WireGuard's own.
	handshakeRepeats = 3
	// unanswered is the fault of a peer whose handshake is to be repeated.
	unanswered = "has not answered the handshake"
)

// handshakes are those that this Dataplane has started, and not yet seen succeed, by the peer's key.
type handshakes map[wgtypes.Key]handshake

type handshake struct {
	started time.Time
	repeats int
}

func (h handshakes) start(peer wgtypes.Key, repeated bool, now time.Time) {
	next := handshake{started: now}
	if repeated {
		next.repeats = h[peer].repeats + 1
	}
	h[peer] = next
}

// overdue reports whether the node with the key own should repeat its handshake with a silent peer.
func (h handshakes) overdue(own, peer wgtypes.Key, now time.Time) bool {
	was, known := h[peer]
	return known && bytes.Compare(own[:], peer[:]) < 0 && was.repeats < handshakeRepeats &&
		now.Sub(was.started) >= handshakePause<<was.repeats
}
