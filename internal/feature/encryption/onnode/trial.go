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

// trial knows which nodes have answered on a trial network.
type trial struct {
	network spec.Network
	due     chan struct{} // size 1; starts the trial

	mu       sync.Mutex
	step     uint64              // the cluster's AllVersion that the answers count for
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

// follow forgets the answers at each new step of the cluster, because a firewall may have changed during the last one.
func (t *trial) follow(v *spec.View) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.step != v.Encryption.AllVersion {
		t.step, t.answered = v.Encryption.AllVersion, nil
	}
}

func (t *trial) forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.answered = nil
}

// Run tries WireGuard or plain VXLAN whenever a network of this node is about to send that way, until ctx ends.
func (s *Status) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, t := range s.trials {
		wg.Go(func() {
			for s.cfg.OpenProber != nil {
				select {
				case <-ctx.Done():
					return
				case <-t.due:
					s.try(ctx, t)
				}
			}
		})
	}
}

// try asks the silent partners for an echo as long as the node has a trial's network.
func (s *Status) try(ctx context.Context, t *trial) {
	var conn Prober
	shut := func() {
		if conn != nil {
			_ = conn.Close()
			conn = nil
		}
	}
	defer shut()
	defer t.forget()
	for tick := 0; sleep.For(ctx, trialTick); tick++ {
		v := s.cfg.View()
		if v == nil || !v.Tries(t.network.ID) {
			return
		}
		t.follow(v)
		if conn == nil {
			opened, err := s.cfg.OpenProber(spec.OverlayNetns(v.Instance, t.network))
			if err != nil {
				continue // the overlay has yet to make the namespace, or reports why it can't
			}
			conn, tick = opened, 0
		}
		news := false
		if conn.Check() != nil || conn.Read(func(from netip.Addr, _ uint16) { news = t.hear(from) || news }) != nil {
			shut()
		} else if tick%trialSend == 0 {
			for _, p := range t.silent(tried(v, t.network.ID)) {
				_ = conn.Send(spec.RouterAddr(p.Number), uint16(tick)) // the node stays silent
			}
		}
		if news {
			s.cfg.Changed()
		}
	}
}

// tried returns the partners on all networks whose step waits for a trial network.
func tried(v *spec.View, trial string) (out []spec.Peer) {
	if v.Encryption.Trial() == trial {
		return partners(v, nil)
	}
	for i := range v.Networks {
		if v.Networks[i].Trial() == trial {
			out = append(out, partners(v, &v.Networks[i])...)
		}
	}
	slices.SortFunc(out, func(a, b spec.Peer) int { return a.Number - b.Number })
	return slices.Compact(out)
}
