package onnode

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	// trialTick is the time between two reads of answers. Every trialSend'th read also sends.
	trialTick = 50 * time.Millisecond
	trialSend = 5
)

// Prober sends echo requests in a network namespace.
type Prober interface {
	// Check returns an error once the namespace is another.
	Check() error
	Send(to netip.Addr, seq uint16) error
	Read(echoed func(from netip.Addr, seq uint16)) error
	Close() error
}

// Opens returns a function that opens a kind of Prober as Config.OpenProber; nil for nil.
func Opens[P Prober](open func(netns string) (P, error)) func(netns string) (Prober, error) {
	if open == nil {
		return nil
	}
	return func(netns string) (Prober, error) { return open(netns) }
}

// trial knows which nodes have answered on spec.TrialNetwork.
type trial struct {
	mu       sync.Mutex
	answered map[netip.Addr]bool // by router address
}

// partners returns the nodes with which this one exchanges packets of a network. nil stands for all networks.
func partners(v *spec.View, n *spec.Network) (out []spec.Peer) {
	for _, p := range v.Peers {
		if p.ID != v.Self && (n == nil || slices.ContainsFunc(v.AllEndpoints().On(p.ID), func(e *spec.Endpoint) bool { return e.Network == n.ID })) {
			out = append(out, p)
		}
	}
	return out
}

// silent returns the nodes among some that haven't answered.
func (t *trial) silent(peers []spec.Peer) []spec.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(peers, func(p spec.Peer) bool { return t.answered[spec.RouterAddr(p.Number)] })
}

// hear notes an answer, and reports whether it is the node's first.
func (t *trial) hear(from netip.Addr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.answered == nil {
		t.answered = map[netip.Addr]bool{}
	}
	first := !t.answered[from]
	t.answered[from] = true
	return first
}

func (t *trial) forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.answered = nil
}

// Run tries WireGuard whenever a network of this node is about to send through it, until ctx ends.
func (s *Status) Run(ctx context.Context) {
	for s.cfg.OpenProber != nil {
		select {
		case <-ctx.Done():
			return
		case <-s.tries:
			s.try(ctx)
		}
	}
}

// try asks the silent partners for an echo as long as the node has spec.TrialNetwork.
func (s *Status) try(ctx context.Context) {
	var conn Prober
	shut := func() {
		if conn != nil {
			_ = conn.Close()
			conn = nil
		}
	}
	defer shut()
	defer s.trial.forget()
	for tick := 0; sleep.For(ctx, trialTick); tick++ {
		v := s.cfg.View()
		if v == nil || !v.HasTrial() {
			return
		}
		if conn == nil {
			opened, err := s.cfg.OpenProber(spec.OverlayNetns(v.Instance, spec.TrialNetwork))
			if err != nil {
				continue // the overlay has yet to make the namespace, or reports why it can't
			}
			conn, tick = opened, 0
		}
		news := false
		if conn.Check() != nil || conn.Read(func(from netip.Addr, _ uint16) { news = s.trial.hear(from) || news }) != nil {
			shut()
		} else if tick%trialSend == 0 {
			for _, p := range s.trial.silent(tried(v)) {
				_ = conn.Send(spec.RouterAddr(p.Number), uint16(tick)) // the node stays silent
			}
		}
		if news {
			s.cfg.Changed()
		}
	}
}

// tried returns the partners on all networks that are in their first step.
func tried(v *spec.View) (out []spec.Peer) {
	if v.Encryption.All == spec.EncryptAccept {
		return partners(v, nil)
	}
	for i := range v.Networks {
		if v.Networks[i].Encrypting == spec.EncryptAccept {
			out = append(out, partners(v, &v.Networks[i])...)
		}
	}
	slices.SortFunc(out, func(a, b spec.Peer) int { return a.Number - b.Number })
	return slices.Compact(out)
}
