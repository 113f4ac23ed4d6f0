package onnode

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/fwrule"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const (
	// proofTime is the limit of Prove. It allows for several lost handshakes.
	proofTime = 15 * time.Second
	// proofGrace is how long the other nodes may take after the first has answered.
	proofGrace = 2 * time.Second
	// proofTick is the time between two reads of answers. Every proofSend'th read also sends.
	proofTick = 5 * time.Millisecond
	proofSend = 4
)

// Prove waits until this node has its WireGuard device, and an echo has passed VXLAN and WireGuard to another node and back.
// It asks its peers that are up, which are the managers in a large cluster. One answer is enough, because another node
// may be at fault. The warning then names the silent ones.
func (s *Status) Prove(ctx context.Context, nodes func(id string) *spec.Node) (warning string, err error) {
	p := &proof{Status: s, nodes: nodes, end: time.Now().Add(proofTime)}
	defer p.shut()
	missing := p.look(0)
	for tick := 1; missing != nil && time.Now().Before(p.end); tick++ {
		if !sleep.For(ctx, proofTick) {
			return "", ctx.Err()
		}
		missing = p.look(tick)
	}
	if missing != nil && !p.passed {
		return "", missing
	}
	if missing != nil {
		warning = missing.Error()
	}
	s.unproven.Store(false)
	s.cfg.Changed()
	return warning, nil
}

// Unproven reports whether the node has joined, and Prove hasn't succeeded yet.
func (s *Status) Unproven() bool { return s.unproven.Load() }

// proof is the state of one call of Prove.
type proof struct {
	*Status
	nodes  func(id string) *spec.Node
	conn   Prober
	echoes trial
	passed bool // a node has answered
	end    time.Time
}

// look reads the answers, and asks again. It returns what is still missing.
func (p *proof) look(tick int) error {
	v := p.view()
	if v == nil || p.nodes(v.Self) == nil {
		return errors.New("the managers haven't sent this node's configuration: see the agent's log")
	}
	if !v.ProbeNetwork().Encrypted { // encryption is being turned off
		return nil
	}
	if err := p.cantEncrypt(); err != nil {
		return err
	}
	if len(p.OwnKeys()) == 0 {
		return errors.New("this node has no WireGuard device yet: see the agent's log")
	}
	if p.cfg.OpenProber == nil {
		return nil
	}
	if err := p.read(v); err != nil {
		return err
	}
	silent := p.echoes.silent(p.witnesses(v))
	if len(silent) == 0 {
		return nil
	}
	for i := 0; i < len(silent) && tick%proofSend == 0; i++ {
		_ = p.conn.Send(spec.RouterAddr(silent[i].Number), uint16(tick)) // the node stays silent
	}
	return p.explain(v, silent)
}

// read notes the answers that have come.
func (p *proof) read(v *spec.View) error {
	for _, f := range p.cfg.Overlay.Failed() {
		if f.Owner.Kind == overlay.PathOwner {
			return fmt.Errorf("can't set up VXLAN: %s", f.Err)
		}
	}
	if p.conn == nil {
		conn, err := p.cfg.OpenProber(spec.OverlayNetns(v.Instance, spec.PathNetwork))
		if err != nil {
			return fmt.Errorf("can't send probes: %w", err)
		}
		p.conn = conn
	}
	err := errors.Join(p.conn.Check(), p.conn.Read(func(from netip.Addr, _ uint16) {
		p.echoes.hear(from)
		if !p.passed {
			p.passed, p.end = true, time.Now().Add(proofGrace)
		}
	}))
	if err != nil {
		p.shut()
		return fmt.Errorf("can't read the answers to probes: %w", err)
	}
	return nil
}

func (p *proof) shut() {
	if p.conn != nil {
		_ = p.conn.Close()
		p.conn = nil
	}
}

// witnesses returns the peers that should answer. Nodes of older versions answer only while they have a network.
func (p *proof) witnesses(v *spec.View) []spec.Peer {
	return slices.DeleteFunc(partners(v, nil), func(peer spec.Peer) bool {
		n := p.nodes(peer.ID)
		if n == nil || n.Status != spec.NodeReady || !n.Encrypts {
			return true
		}
		return n.Level < levels.V1_2 && !peer.Answers
	})
}

// explain names the ports that silent nodes need. It goes by the node that has got furthest.
func (p *proof) explain(v *spec.View, silent []spec.Peer) error {
	var all, heard, shaken []string
	unheard := p.cfg.Unheard()
	for _, peer := range silent {
		all = append(all, peer.Name)
		if !peer.Routed() {
			continue
		}
		heard = append(heard, peer.Name)
		if !slices.Contains(unheard, spec.EncryptedAddr(peer.Number, v.Encryption.Use).Addr()) {
			shaken = append(shaken, peer.Name)
		}
	}
	ports := fmt.Sprintf("%d/udp and %d/udp", p.cfg.EncryptionPort, p.cfg.EncryptionPort+1)
	inside := fmt.Sprintf("%d/udp on the interfaces %s", v.Underlay.VXLANPort, fwrule.EncryptedDevices)
	switch {
	case p.passed:
		return fmt.Errorf("no encrypted answer from %s: run 'shoal doctor' there, and check that %s are open", few(all), ports)
	case len(shaken) > 0:
		return fmt.Errorf("WireGuard reaches %s, but the packets inside are dropped: accept %s in the nodes' own firewalls", few(shaken), inside)
	case len(heard) > 0:
		return fmt.Errorf("no answer by WireGuard from %s: open %s between the nodes, and %s in their own firewalls", few(heard), ports, inside)
	}
	return fmt.Errorf("no answer by gossip from %s: open %d/tcp, %[2]d/udp, %s between the nodes", few(all), silent[0].GossipPort, ports)
}

func few(names []string) string { return spec.Few(slices.Sorted(slices.Values(names))) }
