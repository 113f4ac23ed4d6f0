package mesh

import (
	"bytes"
	"slices"
	"time"
)

const (
	// initiationLife is a little longer than WireGuard waits before it makes another.
	initiationLife = 6 * time.Second
	stuckAfter     = 2 * time.Second
)

// handshake shortens WireGuard's waits. It would take 5 s to recover from a lost handshake packet, from one that was sent
// before there was a way, and from two initiations that cross.
type handshake struct {
	done bool // there was a session since this process started, or one is being made

	initiation []byte // this node's, until the response comes
	made, sent time.Time
	began      time.Time // the first sending of those without a response

	response []byte // this node's last
	greeted  time.Time

	heard   []byte // the last initiation that WireGuard got
	heardAt time.Time
}

// isStuck reports whether the other end ignores this node's initiations. It does so if this machine's clock was set back.
func (h *handshake) isStuck(now time.Time) bool {
	return h.initiation != nil && !h.began.IsZero() && now.Sub(h.began) > stuckAfter
}

func (e *Engine) finishHandshake(p *pair) {
	p.shake.initiation, p.shake.began, p.shake.done = nil, time.Time{}, true
	e.machine.Changed()
}

// sendHandshake sends a packet of WireGuard that is no data.
func (e *Engine) sendHandshake(p *pair, packet []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	p.count(sent, now)
	e.wake(p, now)
	switch packet[0] {
	case wgInitiation:
		p.shake.initiation, p.shake.made = slices.Clone(packet), now
		e.sendInitiation(p, now)
		return
	case wgResponse:
		p.shake.response = slices.Clone(packet)
		e.finishHandshake(p)
	}
	e.sendOrHold(p, packet)
}

func (e *Engine) sendInitiation(p *pair, now time.Time) {
	if h := &p.shake; h.initiation != nil && p.current.works() {
		if h.sent = now; h.began.IsZero() {
			h.began = now
		}
		e.transmit(e.machine, p, h.initiation)
	}
}

// repeatHandshake reports whether an initiation waits for its response.
func (e *Engine) repeatHandshake(p *pair, now time.Time) bool {
	h := &p.shake
	if h.initiation != nil && now.Sub(h.made) > initiationLife {
		h.initiation, h.began = nil, time.Time{}
		e.machine.Changed()
	}
	if h.initiation == nil || !p.current.works() {
		h.began = time.Time{}
		return false
	}
	if now.Sub(h.sent) >= p.current.patience() {
		e.sendInitiation(p, now)
	}
	return true
}

// hearHandshake reports whether WireGuard should get a packet that is no data. Bytes 4 to 7 of an initiation name it,
// and a response repeats them in bytes 8 to 11.
func (e *Engine) hearHandshake(p *pair, packet []byte) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	h, now := &p.shake, time.Now()
	p.count(received, now)
	e.wake(p, now)
	switch packet[0] {
	case wgInitiation:
		if h.response != nil && bytes.Equal(h.response[8:12], packet[4:8]) {
			e.sendOrHold(p, h.response)
			return false
		}
		crossed := h.initiation != nil && now.Sub(h.made) < initiationLife && !h.isStuck(now)
		// wireguard-go answers two copies that its workers take at the same time, and keeps only the second's keys.
		repeated := bytes.Equal(h.heard, packet) && now.Sub(h.heardAt) < stuckAfter
		if repeated || crossed && e.self.Number < int(p.number) {
			return false
		}
		h.heard, h.heardAt = slices.Clone(packet), now
	case wgResponse:
		if h.initiation != nil && bytes.Equal(h.initiation[4:8], packet[8:12]) {
			e.finishHandshake(p)
		}
	}
	return true
}

// greet starts a handshake with a node whose session this one lacks, or that can't start one itself.
func (e *Engine) greet(p *pair, now time.Time) {
	if now.Sub(p.shake.greeted) > time.Second {
		p.shake.greeted, p.shake.done = now, true
		e.machine.Greet(int(p.number))
	}
}
